// Proposes a table for a JSON file from a sample of its objects: each field becomes a column, whose type is guessed
// from the field's values.

extension InputDescription {
    mutating func readObjects(_ text: UnsafeRawBufferPointer, _ isWhole: Bool) -> Bool {
        guard let layout = JSONLayoutFinder(text, isWhole: isWhole, for: schema).objects() else { return false }
        let cutter = JSONCutter(layout)
        var names: [String] = []
        var values: [String: [(text: [UInt8], kind: JSONB.Kind)]] = [:]
        var position = 0
        var count = 0
        while count < 200, let chunk = cutter.next(in: text, from: position, isLast: isWhole) {
            position = chunk.end
            guard let object = Self.object(chunk.record) else { continue }
            count += 1
            for (name, text, kind) in object {
                if values[name] == nil { names.append(name) }
                values[name, default: []].append((text, kind))
            }
        }
        for name in names where !["_deleted", "__deleted"].contains(name) {
            guard (1...ColumnName.bytesMax).contains(name.utf8.count),
                !TableSchema.metadataColumns.contains(where: { $0.name == name.lowercased() })
            else {
                findings.append(
                    "no column can have the name \"\(name)\", so that field is left out: to keep it, use --option format=raw"
                )
                continue
            }
            let found = values[name] ?? []
            let kinds = Set(found.map(\.kind)).subtracting([.null])
            let texts = found.filter { $0.kind != .null }.map { FieldText(bytes: $0.text, isQuoted: false) }
            var (type, reason) = ValueGuess.type(of: texts, named: name, areNumbers: kinds == [.number])
            if kinds.contains(.object) || kinds.contains(.array) { (type, reason) = (.jsonb, nil) }
            // Fields such as `id` and `ID` need their exact names.
            let isWord = ColumnName.isWord(name) && names.count { $0.lowercased() == name.lowercased() } == 1
            add(
                isWord ? name.lowercased() : name, written: isWord ? ColumnName.written(name) : ColumnName.quoted(name),
                type, reason)
        }
        findLayout(text, isWhole)
        findings.append(
            layout.shape == .documents ? "JSON objects in an array or of several lines" : "one JSON object a line")
        return !columns.isEmpty
    }

    /// The position of a key, so that columns get the order of the text. A key with escapes comes last.
    private static func place(of key: UnsafeBufferPointer<UInt8>, in record: UnsafeRawBufferPointer) -> Int {
        let quoted = [0x22] + Array(key) + [0x22]
        return record.indices.first { record[$0] == 0x22 && record[$0...].starts(with: quoted) } ?? record.count
    }

    private static func object(_ record: UnsafeRawBufferPointer) -> [(String, [UInt8], JSONB.Kind)]? {
        do throws(RowFailure) {
            let bytes = try JSONBParser.parse(record.bindMemory(to: UInt8.self))
            return bytes.withUnsafeBufferPointer { bytes in
                let json = JSONB(bytes)
                guard json.kind == .object else { return nil }
                let fields = (0..<json.count).map { index -> (place: Int, (String, [UInt8], JSONB.Kind)) in
                    let value = json.value(index)
                    var text: [UInt8] = []
                    if value.kind == .string { text = Array(value.text) } else { value.append(to: &text) }
                    let key = json.key(index)
                    return (place(of: key, in: record), (String(decoding: key, as: UTF8.self), text, value.kind))
                }
                return fields.sorted { $0.place < $1.place }.map(\.1)
            }
        } catch {
            return nil
        }
    }
}
