internal import Actors
internal import CParquet
internal import Dataflow
internal import Glibc
internal import Reading

/// Reads and writes Parquet files through Arrow's library. The library is large, so it is loaded only when it is first
/// needed.
struct ParquetFormat: PackedFormat, PreparedFormat {
    let description: FormatDescription = FormatDescription(
        name: "parquet", title: "Parquet", help: "[Parquet](formats.md#parquet) files.", endings: [".parquet"],
        output: .init(mediaType: "application/vnd.apache.parquet", ending: ".parquet", options: [.exact]) {
            (connector, _) throws(OptionProblem) in try check(connector)
        },
        isText: false
    ) { (table, _) throws(OptionProblem) in if !table.readsFiles { try check(table.connector) } }

    private static func check(_ connector: String) throws(OptionProblem) {
        guard !SchemaSink.filing.contains(connector) else { return }
        throw OptionProblem(
            "Parquet is a format of files, but the connector \"\(connector)\" moves messages",
            hint: "Use format = 'avro' or 'protobuf'.", option: "format")
    }

    func reader(_ input: FormatInput) -> any RecordReader { UnpackedReader(input) }

    func unpacker(of input: PackedInput, for table: TableSchema) throws(ConnectorError) -> any Unpacker {
        ParquetFile(input, try Self.library())
    }

    func writer(_ output: FormatOutput) -> (any RowWriter)? {
        ParquetRows(output.columns.map(SinkField.init) + (output.hasRemovals ? [.mark(beside: output.columns)] : []))
    }

    func prepared(for sink: SinkDefinition, _ target: (any RecordFormat) throws(OptionError) -> any SinkTarget)
        throws(OptionError) -> any SinkTarget
    {
        ExactSink(sink: sink, format: self, target: try target(self))
    }

    /// Loads the library, which then stays loaded. A library that is installed later is found without a restart.
    fileprivate static func library() throws(ConnectorError) -> dp_parquet {
        guard let handle: UnsafeMutableRawPointer = dlopen("libdataprism-parquet.so", RTLD_NOW | RTLD_NODELETE),
            let table: UnsafeMutableRawPointer = dlsym(handle, DP_PARQUET_SYMBOL)
        else {
            throw ConnectorError(
                "needs Parquet's libraries: \(dlerror().map { String(cString: $0) } ?? "they are missing"). Install "
                    + "Dataprism's Debian package, or run scripts/parquet with the folder of the command")
        }
        defer { dlclose(handle) }
        return table.load(as: dp_parquet.self)
    }
}

extension dp_parquet_bytes {
    fileprivate var raw: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: bytes, count: count) }
}

private final class ParquetFile: Unpacker {
    private let library: dp_parquet
    private let reader: OpaquePointer?
    private var descriptor: Int32 = -1
    /// This memory is allocated by hand, because the library keeps pointers into it.
    private var memory: UnsafeMutableBufferPointer<CChar> = .allocate(capacity: 0)
    private(set) var isWhole: Bool = false
    private(set) var columns: [ColumnSchema] = []

    private static let mark: [CChar] = "PAR1".utf8.map { CChar($0) }

    init(_ input: PackedInput, _ library: dp_parquet) {
        (self.library, reader) = (library, library.new_reader())
        switch input.whole {
        case .file(let descriptor): self.descriptor = descriptor
        case .memory(let bytes):
            memory.deallocate()
            memory = .allocate(capacity: bytes.count)
            UnsafeMutableRawBufferPointer(memory).copyBytes(from: bytes)
        }
    }

    deinit {
        library.free_reader(reader)
        memory.deallocate()
    }

    /// A file that is still being written has only the first of its two marks.
    private var isGrowing: Bool {
        var status: stat = stat()
        guard descriptor >= 0, fstat(descriptor, &status) == 0 else { return false }
        func hasMark(at offset: Int) -> Bool {
            var bytes: [CChar] = [0, 0, 0, 0]
            return pread(descriptor, &bytes, bytes.count, offset) == bytes.count && bytes == Self.mark
        }
        return status.st_size < 12 || hasMark(at: 0) && !hasMark(at: status.st_size - 4)
    }

    func unpack(to lines: inout [UInt8]) throws(ConnectorError) -> Bool {
        var text: dp_parquet_bytes = dp_parquet_bytes()
        if !isWhole {
            guard !isGrowing else { return false }
            try check(library.open(reader, descriptor, .init(bytes: memory.baseAddress, count: memory.count), &text))
            columns =
                JSONB.reading(Array(text.raw)) { list in
                    (list.elements ?? []).map {
                        ColumnSchema(
                            name: $0.element(0).string ?? "", type: DataType(name: $0.element(1).string ?? "") ?? .jsonb
                        )
                    }
                } ?? []
            isWhole = true
        }
        try check(library.read(reader, &text))
        lines.append(contentsOf: text.raw)
        return text.count > 0
    }

    private func check(_ failure: UnsafePointer<CChar>?) throws(ConnectorError) {
        if let failure { throw ConnectorError("cannot be read as Parquet: \(String(cString: failure))", isFinal: true) }
    }
}

/// Writes rows as the library's shim takes them: see `parquet.h`.
private final class ParquetRows: RowWriter {
    private let fields: [SinkField]
    private var scratch: [UInt8] = []
    let rowEnd: [UInt8] = []

    init(_ fields: [SinkField]) { self.fields = fields }

    func packer() -> (any RowPacker)? { ParquetPacker(fields) }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        for (column, field) in zip(columns, fields) {
            guard !column.isNull(row) else {
                append(nil, field, to: &bytes)
                continue
            }
            column.withRaw(row) { raw in
                guard field.isList else { return append(raw, field, to: &bytes) }
                let array: ArrayBytes = ArrayBytes(raw, element: field.type)
                Self.append(length: array.count, to: &bytes)
                for index in 0..<array.count { append(array.raw(index), field, to: &bytes) }
            }
        }
        if fields.count > columns.count { bytes += [1, 0, 0, 0, isRemoved ? 1 : 0] }
    }

    private static func append(length: Int, to bytes: inout [UInt8]) {
        withUnsafeBytes(of: Int32(length)) { bytes.append(contentsOf: $0) }
    }

    private func append(_ raw: UnsafeRawBufferPointer?, _ field: SinkField, to bytes: inout [UInt8]) {
        func append(_ value: UnsafeRawBufferPointer) {
            Self.append(length: value.count, to: &bytes)
            bytes.append(contentsOf: value)
        }
        guard let raw else { return Self.append(length: -1, to: &bytes) }
        switch field.kind {
        case .integer: withUnsafeBytes(of: Int32(SinkField.integer(raw)), append)
        case .decimal:
            guard let number: Int128 = field.unscaled(raw, &scratch) else { return Self.append(length: -1, to: &bytes) }
            withUnsafeBytes(of: number, append)
        case .text, .uuid, .document:
            scratch.removeAll(keepingCapacity: true)
            TextFormat.append(field.type, raw, to: &scratch)
            scratch.withUnsafeBytes(append)
        default: append(raw)
        }
    }
}

private final class ParquetPacker: RowPacker {
    private let opened: Result<(library: dp_parquet, writer: OpaquePointer?), ConnectorError>

    init(_ fields: [SinkField]) {
        opened = Result { () throws(ConnectorError) in try ParquetFormat.library() }.map { library in
            let writer: OpaquePointer? = library.new_writer()
            for field in fields {
                library.add_column(
                    writer, field.name, CChar(field.kind.rawValue.asciiValue ?? 0), field.isList ? 1 : 0,
                    Int32(field.digits.precision), Int32(field.digits.scale))
            }
            return (library, writer)
        }
    }

    deinit { if case .success(let (library, writer)) = opened { library.free_writer(writer) } }

    func pack(_ rows: [UInt8], count: Int) throws(PackingError) -> [UInt8] {
        try output { library, writer, file in
            rows.withUnsafeBytes { raw in
                let start: UnsafePointer<CChar>? = raw.assumingMemoryBound(to: CChar.self).baseAddress
                return library.write(writer, .init(bytes: start, count: raw.count), count, &file)
            }
        }
    }

    func finish() throws(PackingError) -> [UInt8] { try output { $0.finish($1, &$2) } }

    private func output(
        _ call: (dp_parquet, OpaquePointer?, inout dp_parquet_bytes) -> UnsafePointer<CChar>?
    ) throws(PackingError) -> [UInt8] {
        let (library, writer) = try opened.mapError { PackingError("the sink \($0.message)") }.get()
        var file: dp_parquet_bytes = dp_parquet_bytes()
        if let failure = call(library, writer, &file) { throw PackingError("Parquet: \(String(cString: failure))") }
        return Array(file.raw)
    }
}
