/// Users send JSON as one object per line, as an array, or as objects that span several lines, and need not say which.
/// This type looks at the beginning of a file or request, and returns the ``InputLayout`` by which ``JSONCutter``
/// splits it. It also adds notes for the user about likely mistakes, such as CSV sent to a JSON table, or a misspelled
/// field.
package struct JSONLayoutFinder {
    private let schema: TableSchema
    private let sample: UnsafeRawBufferPointer
    private let isWhole: Bool
    private var layout: InputLayout

    package init(_ sample: UnsafeRawBufferPointer, isWhole: Bool, for schema: TableSchema) {
        (self.schema, self.sample, self.isWhole) = (schema, sample, isWhole)
        layout = InputLayout(linesOf: schema)
        layout.lineEnd = RecordCutter.lineEnd(of: sample, isWhole: isWhole)
    }

    /// nil if there is no complete line yet.
    package func objects() -> InputLayout? {
        guard let start = sample.firstIndex(where: { $0 != 0x20 && !(0x09...0x0D).contains($0) }) else {
            return isWhole ? layout : nil
        }
        var documents = layout
        documents.shape = .documents
        if sample[start] == 0x5B { return documents }
        guard sample[start] == 0x7B else {
            var layout = layout
            let line = sample[start...].prefix { $0 != layout.lineEnd }
            // A zero begins a record that its sender has refused.
            if line.first != 0, !line.contains(0x7B), line.contains(where: { $0 == 0x2C || $0 == 0x3B || $0 == 0x09 }) {
                layout.notes.append("the text looks like CSV, but the table reads JSON: create it with format = 'csv'")
            }
            return layout
        }
        let line = sample[start...].firstIndex(of: layout.lineEnd)
        guard let end = JSONCutter.documentEnd(sample, start, sample.count) else {
            // An object without an end is a broken line, unless more of it may come.
            if line == nil && !isWhole && sample.count < InputLayout.sampleBytes { return nil }
            return layout
        }
        let lineEnd = line ?? sample.count
        guard end <= lineEnd else { return documents }
        // Some programs write no line ends between objects, or the commas of an array behind them.
        let next = sample[end..<lineEnd].first { $0 > 0x20 }
        return next == 0x7B || next == 0x2C ? documents : layout
    }

    /// Adds a note if the first object has unknown fields and also lacks columns. One of the names is probably wrong.
    func notingNames(_ layout: InputLayout) -> InputLayout {
        var object = JSONFields()
        guard let start = sample.firstIndex(of: 0x7B), let end = JSONCutter.documentEnd(sample, start, sample.count),
            object.read(UnsafeRawBufferPointer(rebasing: sample[start..<end]))
        else { return layout }
        // Each push comes here, and most have just the columns.
        if object.fields.elementsEqual(schema.columns, by: { $0.name.elementsEqual($1.name.utf8) }) { return layout }
        let aliases: [String: String] = schema.lineage?.fields.aliases ?? [:]
        let names = object.fields.map { String(decoding: $0.name, as: UTF8.self) }.map { aliases[$0] ?? $0 }
        let given = Set(names.map { $0.lowercased() })
        let missing = schema.columns.map(\.name).filter { !given.contains($0.lowercased()) }
        if missing.isEmpty { return layout }
        let known = Set(schema.columns.map { $0.name.lowercased() } + ["_deleted", "__deleted"])
        // A name with escapes may be that of a column.
        let others = names.filter { !known.contains($0.lowercased()) && !$0.utf8.contains(0x5C) }
        if others.isEmpty { return layout }
        var layout = layout
        layout.notes.append(
            "the first record lacks \(InputLayout.list(missing)), and no column is named \(InputLayout.list(others))")
        return layout
    }
}
