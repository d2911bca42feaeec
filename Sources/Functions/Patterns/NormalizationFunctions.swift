internal import CUTF8Proc

/// Unicode can spell the same text in several ways: `é` is one code point, or `e` and a combining accent. SQL's
/// `normalize` converts a text to one of the normal forms of UAX 15, and `IS NORMALIZED` tests for such a form. This
/// file implements both with the library utf8proc.
enum NormalizationFunctions {
    static let all: [ScalarFunction] = [[DataType.text], [.text, .text]].flatMap { types in
        [
            RowKernels.bytes("normalize", types, "The text in a normal form of Unicode: NFC, NFD, NFKC or NFKD.") {
                (row, out) throws(RowFailure) in
                try withNormalized(row) { out.append($0) }
            },
            RowKernels.predicate("is_normalized", types, "Whether the text is in a normal form of Unicode.") {
                (row) throws(RowFailure) -> Bool? in
                var isSame = false
                try withNormalized(row) { isSame = $0.elementsEqual(row.text(0)) }
                return isSame
            },
        ]
    }

    /// Lends argument 0 in the form that argument 1 names; NFC if there is no argument 1.
    private static func withNormalized(_ row: ArgumentRow, _ body: (TextKernels.Bytes) -> Void) throws(RowFailure) {
        let form = row.count > 1 ? String(decoding: row.text(1), as: UTF8.self) : "NFC"
        var options = UTF8PROC_STABLE.rawValue
        switch form.uppercased() {
        case "NFC": options |= UTF8PROC_COMPOSE.rawValue
        case "NFD": options |= UTF8PROC_DECOMPOSE.rawValue
        case "NFKC": options |= UTF8PROC_COMPOSE.rawValue | UTF8PROC_COMPAT.rawValue
        case "NFKD": options |= UTF8PROC_DECOMPOSE.rawValue | UTF8PROC_COMPAT.rawValue
        default: throw RowFailure(.invalidParameterValue, "invalid normalization form: \(form)")
        }
        let text = row.text(0)
        // ASCII text is the same in every form.
        if text.allSatisfy({ $0 < 0x80 }) { return body(text) }
        var points = decomposed(text, utf8proc_option_t(options))
        order(&points)
        let count = points.count
        // The library overwrites the code points with their UTF-8, and needs room for a terminating 0.
        points.append(0)
        points.withUnsafeMutableBufferPointer { points in
            let length = utf8proc_reencode(points.baseAddress, count, utf8proc_option_t(options))
            precondition(length >= 0, "\(count) code points have no UTF-8: error \(length)")
            UnsafeRawBufferPointer(start: points.baseAddress, count: length).withMemoryRebound(to: UInt8.self, body)
        }
    }

    private static func decomposed(_ text: TextKernels.Bytes, _ options: utf8proc_option_t) -> [Int32] {
        var points: [Int32] = []
        points.reserveCapacity(text.count)
        // No character decomposes into more than 18 code points.
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: 32) { part in
            for scalar in String(decoding: text, as: UTF8.self).unicodeScalars {
                var boundary: Int32 = 0
                let count = utf8proc_decompose_char(
                    Int32(scalar.value), part.baseAddress, part.count, options, &boundary)
                precondition((0...part.count).contains(count), "character \(scalar.value) becomes \(count)")
                points.append(contentsOf: part[..<count])
            }
        }
        return points
    }

    /// Sorts the combining marks after each character by their class. The library would take quadratic time for many
    /// marks.
    private static func order(_ points: inout [Int32]) {
        func rank(_ point: Int32) -> Int16 { utf8proc_get_property(point).pointee.combining_class }
        var start = 0
        while start < points.count {
            var marks: [(rank: Int16, place: Int)] = []
            while start + marks.count < points.count {
                let place = start + marks.count
                let rank = rank(points[place])
                guard rank > 0 else { break }
                marks.append((rank, place))
            }
            if marks.count > 1 {
                marks.sort { ($0.rank, $0.place) < ($1.rank, $1.place) }
                let ordered = marks.map { points[$0.place] }
                points.replaceSubrange(start..<start + ordered.count, with: ordered)
            }
            start += max(marks.count, 1)
        }
    }
}
