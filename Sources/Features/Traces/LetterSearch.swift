internal import Actors
internal import Dataflow
internal import Reading
internal import SQL
internal import Session

/// Helps `TRACE` explain why a row is missing from a view. The cause may be a record that its table has refused, such
/// as for a malformed field, and keeps as raw text (a "dead letter"). This type tells whether such a record would have
/// met the user's condition, such as `customer = 42`, so that ``TraceReport`` lists only the relevant dead letters.
///
/// The record cannot be decoded as a whole. So each term of the condition decodes only the columns that it uses, and a
/// fault in another column does not hide the record. If no term can be decoded, the text is searched for the
/// condition's constants.
struct LetterSearch {
    private let terms: [(decoder: SourceDecoder, prefilter: TraceSlice.Prefilter)]
    private let constants: [[Substring]]

    init(_ slice: TraceSlice, of table: TableSchema) throws {
        constants = slice.constants.map(Self.words).filter { !$0.isEmpty }
        terms = try slice.eachTerm.map { term in
            var lenient: TableSchema = table.present.timeless
            lenient.primaryKey = []
            lenient.amendments = nil
            for place in table.columns.indices where !term.columns.contains(place) {
                lenient.columns[place] = ColumnSchema(
                    name: table.columns[place].name, type: table.format == .json ? .json : .text)
            }
            return (SourceDecoder(schema: lenient, partition: 0), try term.prefilter())
        }
    }

    /// Returns whether the record meets the condition, or nil if too little of the record can be read.
    func matches(_ record: String, at place: RecordPosition) -> Bool? {
        let bytes: [UInt8] = Array(record.utf8) + [0]
        let lengths: [Int32] = [-1, Int32(bytes.count - 1)]
        let verdicts: [Bool] = verdicts(bytes, lengths, place)
        if !verdicts.isEmpty || terms.isEmpty { return !verdicts.contains(false) }
        let words: [Substring] = Self.words(record)
        return !constants.isEmpty && constants.allSatisfy { words.firstRange(of: $0) != nil } ? true : nil
    }

    private func verdicts(_ bytes: UnsafePointer<UInt8>, _ lengths: UnsafePointer<Int32>, _ place: RecordPosition)
        -> [Bool]
    {
        let record: RawRecords = RawRecords(
            bytes: bytes, lengths: lengths, count: 1, firstOffset: place.offset, appendTime: place.time)
        return terms.compactMap { decoder, prefilter in
            let rows: Delta = decoder.decode(record).rows
            return rows.count == 0 ? nil : prefilter(rows).count > 0
        }
    }

    private static func words(_ text: String) -> [Substring] { text.split { !$0.isLetter && !$0.isNumber } }
}
