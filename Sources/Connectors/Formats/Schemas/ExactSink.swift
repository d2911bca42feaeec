internal import Actors
internal import Dataflow
internal import Reading

// Implements the sink option `exact`. Avro, Protobuf and Parquet cannot hold every SQL value (a numeric NaN, for
// example), so by default a sink stops instead of writing a changed value.

extension ConnectorOption {
    static let exact: ConnectorOption = ConnectorOption(
        "exact", .boolean, "Whether the sink stops at a value that the format cannot hold. If not, it is changed.",
        standard: "true")
}

/// Wraps a sink, and stops it before a batch with a value that the format would change. The batch is not recorded at
/// that point, so the next try includes the corrections that were made meanwhile.
struct ExactSink: SinkTarget {
    let sink: SinkDefinition
    let format: any RecordFormat
    let target: any SinkTarget

    var knowsArrival: Bool { target.knowsArrival }
    var awaitsRecord: Bool { target.awaitsRecord }

    func notes() async -> [String] { await target.notes() }
    func foreignData() async throws(ConnectorError) -> String? { try await target.foreignData() }
    func replacesRows() async throws(ConnectorError) -> Bool { try await target.replacesRows() }
    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool { try await target.open(last) }
    func publish(_ batch: SinkBatch) async throws(ConnectorError) { try await target.publish(batch) }

    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        // A batch that already has a note was recorded before, perhaps by an earlier version of Dataprism. No
        // correction can change it, so it is not checked.
        if batch.record.note == nil { try refuseLosses(in: batch) }
        return try await target.prepare(batch)
    }

    private func refuseLosses(in batch: SinkBatch) throws(ConnectorError) {
        guard sink.options[ConnectorOption.exact.name] != "false",
            format.description.output?.options.contains(where: { $0.name == ConnectorOption.exact.name }) == true
        else { return }
        let isProtobuf: Bool = format is ProtobufFormat
        var scratch: [UInt8] = []
        for (place, field) in sink.columns.map(SinkField.init).enumerated() {
            let isDecimal: Bool = field.kind == .decimal && !isProtobuf
            guard field.isList || isDecimal else { continue }
            func loss(_ raw: UnsafeRawBufferPointer) -> String? {
                guard field.isList else { return field.unscaled(raw, &scratch) == nil ? "NaN" : nil }
                let array: ArrayBytes = ArrayBytes(raw, element: field.type)
                if array.hasShape { return "an array with dimensions or bounds" }
                for index in 0..<array.count where isDecimal || isProtobuf {
                    let element: UnsafeRawBufferPointer? = array.raw(index)
                    if element == nil, isProtobuf { return "NULL in an array" }
                    if let element, isDecimal, field.unscaled(element, &scratch) == nil { return "NaN" }
                }
                return nil
            }
            for delta in batch.changes {
                let column: Column = delta.columns[place]
                for row in 0..<delta.count where !column.isNull(row) {
                    guard let lost: String = column.withRaw(row, loss),
                        delta.weights?.withValues(as: Int64.self, { $0[row] > 0 }) ?? true
                    else { continue }
                    throw ConnectorError(
                        "column \"\(field.name)\" has \(lost), which \(format.description.title) cannot hold. Correct the "
                            + "row and say ALTER SINK … RESUME, cast the column to text, or make the sink with exact = false",
                        isFinal: true)
                }
            }
        }
    }
}
