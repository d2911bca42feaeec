internal import Dataflow
internal import Reading

/// The format `raw`, which parses nothing: each line or message becomes the value of the table's only column. A view
/// can then take apart data for which there is no format.
struct RawRecordFormat: RecordFormat {
    let description = FormatDescription(
        name: "raw", help: "Each line or message is the value of the table's only column."
    ) { (table, given) throws(OptionProblem) in
        let own = table.columns.filter { !given.contains($0.name) }
        guard own.count == 1, [.text, .bytea, .json, .jsonb].contains(own[0].type) else {
            throw OptionProblem(
                "a table of format \"raw\" has one column of type text, bytea, json or jsonb for the records",
                hint: "Take the record apart in a view. With Kafka, options such as key_column name further columns.",
                option: "format")
        }
    }

    func reader(_ input: FormatInput) -> any RecordReader { Reader(input) }

    private final class Reader: RecordReader {
        private let name: [UInt8]
        private let type: DataType
        private let hasKey: Bool

        init(_ input: FormatInput) {
            let column = input.columns.first
            (name, type) = (Array((column?.name ?? "").utf8), column?.type ?? .text)
            hasKey = !input.table.primaryKey.isEmpty
        }

        func read(
            _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
        ) -> RecordBuilder.Outcome {
            add(record, to: &builder)
        }

        func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
            hasKey ? builder.addDeletion(key: key) : add(nil, to: &builder)
        }

        private func add(_ value: UnsafeRawBufferPointer?, to builder: inout RecordBuilder) -> RecordBuilder.Outcome {
            builder.beginRow()
            name.withUnsafeBytes { builder.addField($0, value, as: type) }
            return builder.endRow()
        }
    }
}
