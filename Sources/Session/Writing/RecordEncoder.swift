internal import Coordination
package import Dataflow
internal import Glibc
package import Log
internal import Reading

/// A table's data is stored in the log as encoded records, for example one JSON object for each row. This type turns
/// the rows that an INSERT, UPDATE or DELETE writes into such records. They are the same records that a client would
/// send for those rows over HTTP, so readers of the log treat both alike. JSON has a fast path that encodes column by
/// column.
package enum RecordEncoder {
    /// - Parameter written: the columns that the records have. With `deletes`, these are the key's.
    package static func records(_ rows: Delta, of table: TableSchema, written all: [Int], deletes: Bool) -> RecordSet {
        let written: [Int] = deletes ? all : all.filter { table.columns[$0].generated == nil }
        let columns: [Column] = written.map { rows.columns[$0].markingJSONNulls() }
        var lengths: [RecordSet.Lengths] = []
        lengths.reserveCapacity(rows.count)
        func end(_ size: Int) {
            let size: Int32 = Int32(truncatingIfNeeded: size)
            lengths.append(RecordSet.Lengths(key: deletes ? size : -1, value: deletes ? -1 : size))
        }
        guard table.format == .json, !columns.isEmpty, columns.allSatisfy({ $0.type.element == nil }) else {
            let write: (Int, inout [UInt8]) -> Void = table.logForm.recordWriter(of: table, written, columns)
            var bytes: [UInt8] = []
            for row in 0..<rows.count {
                let start: Int = bytes.count
                write(row, &bytes)
                end(bytes.count - start)
            }
            return RecordSet(bytes: bytes, lengths: lengths)
        }
        // Each column is written by itself, in a loop for its type. Then the fields are put together.
        let fields: [Fields] = zip(written, columns).map { index, column in
            var name: String = table.columns[index].name
            var prefix: [UInt8] = [UInt8(ascii: index == written[0] ? "{" : ",")]
            name.withUTF8 { JSONFormat.appendString($0, to: &prefix) }
            return Fields(column, after: prefix + [UInt8(ascii: ":")])
        }
        var places: [Int] = Array(repeating: 1, count: rows.count)
        for field in fields { for row in 0..<rows.count { places[row] &+= field.ends[row + 1] &- field.ends[row] } }
        var total: Int = 0
        for row in 0..<rows.count {
            end(places[row])
            (places[row], total) = (total, total + places[row])
        }
        let bytes: [UInt8] = Array(unsafeUninitializedCapacity: total) { buffer, count in
            guard let target: UnsafeMutablePointer<UInt8> = buffer.baseAddress else { return }
            for field in fields { field.copy(to: target, at: &places) }
            for place in places { target[place] = UInt8(ascii: "}") }
            count = total
        }
        return RecordSet(bytes: bytes, lengths: lengths)
    }

    /// The JSON name and value of one column, for each row.
    private struct Fields {
        private(set) var bytes: [UInt8] = []
        /// The offset in `bytes` at which each row's field ends, after a first element of 0.
        private(set) var ends: [Int] = [0]

        init(_ column: Column, after prefix: [UInt8]) {
            ends.reserveCapacity(column.count + 1)
            switch column.type {
            case .integer:
                column.withValues(as: Int32.self) { values in
                    fill(column, prefix, room: 11 * column.count) { Self.write(Int64(values[$0]), to: $1) }
                }
            case .bigint:
                column.withValues(as: Int64.self) { values in
                    fill(column, prefix, room: 20 * column.count) { Self.write(values[$0], to: $1) }
                }
            case .text where Self.needsNoEscapes(column), .character where Self.needsNoEscapes(column):
                column.withText { offsets, text in
                    fill(column, prefix, room: Int(offsets[column.count]) + 2 * column.count) { row, target in
                        let size: Int = Int(offsets[row + 1] &- offsets[row])
                        (target[0], target[size + 1]) = (UInt8(ascii: "\""), UInt8(ascii: "\""))
                        memcpy(target + 1, text + Int(offsets[row]), size)
                        return size + 2
                    }
                }
            default:
                bytes.reserveCapacity(column.count * (prefix.count + 32))
                for row in 0..<column.count {
                    bytes.append(contentsOf: prefix)
                    JSONFormat.append(column, row: row, to: &bytes)
                    ends.append(bytes.count)
                }
            }
        }

        /// `write` returns the size of a value that is not NULL. All of them take `room` bytes at most.
        @inline(__always)
        private mutating func fill(
            _ column: Column, _ prefix: [UInt8], room: Int, _ write: (Int, UnsafeMutablePointer<UInt8>) -> Int
        ) {
            var ends: [Int] = exchange(&self.ends, with: [])
            bytes = Array(unsafeUninitializedCapacity: room + column.count * (prefix.count + 4)) { buffer, count in
                guard let target: UnsafeMutablePointer<UInt8> = buffer.baseAddress else { return }
                for row in 0..<column.count {
                    memcpy(target + count, prefix, prefix.count)
                    count += prefix.count
                    if column.isNull(row) {
                        memcpy(target + count, "null", 4)
                        count += 4
                    } else {
                        count += write(row, target + count)
                    }
                    ends.append(count)
                }
            }
            self.ends = ends
        }

        private static func write(_ value: Int64, to target: UnsafeMutablePointer<UInt8>) -> Int {
            var (size, rest): (Int, UInt64) = (value < 0 ? 2 : 1, value.magnitude)
            while rest >= 10 { (size, rest) = (size &+ 1, rest / 10) }
            (target[0], rest) = (UInt8(ascii: "-"), value.magnitude)
            var place: Int = size
            repeat {
                place &-= 1
                (target[place], rest) = (UInt8(ascii: "0") &+ UInt8(truncatingIfNeeded: rest % 10), rest / 10)
            } while rest > 0
            return size
        }

        private static func needsNoEscapes(_ column: Column) -> Bool {
            column.withText { offsets, text in
                var found: UInt8 = 0
                for place in 0..<Int(offsets[column.count]) {
                    let byte: UInt8 = text[place]
                    found |= (byte < 0x20 ? 1 : 0) | (byte == 0x22 ? 1 : 0) | (byte == 0x5C ? 1 : 0)
                }
                return found == 0
            }
        }

        /// Copies each row's field to that row's offset in `places`, and advances the offset past the field.
        func copy(to target: UnsafeMutablePointer<UInt8>, at places: inout [Int]) {
            bytes.withUnsafeBufferPointer { buffer in
                guard let source: UnsafePointer<UInt8> = buffer.baseAddress else { return }
                for row in places.indices {
                    let size: Int = ends[row + 1] &- ends[row]
                    memcpy(target + places[row], source + ends[row], size)
                    places[row] &+= size
                }
            }
        }
    }
}
