internal import CPlugin
internal import Dataflow

/// Plug-ins are users' own code, and exchange columns with a node in the memory layout of Apache Arrow. This enum says
/// which Arrow layout each SQL type gets, so that ``ArrowExport`` and ``ArrowImport`` agree. `dataprism_plugin.h` has
/// the same table. ``BorrowedSchema``, below, describes the types to a plug-in.
enum ArrowForm {
    /// `plain` and `bytes` have the same layout as a ``Column``, so they need no conversion.
    case plain
    case bytes
    case bits
    case uuid
    case interval
    /// The values are passed as their text.
    case text
    case list(DataType)

    init(_ type: DataType) {
        self =
            switch type {
            case .smallint, .integer, .bigint, .real, .double, .date, .time, .timestamp, .timestamptz: .plain
            case .text, .character, .bytea: .bytes
            case .boolean: .bits
            case .uuid: .uuid
            case .interval: .interval
            case .numeric, .json, .jsonb, .range: .text
            case .array(let element): .list(element.type)
            }
    }

    private static let formats: [DataType: String] = [
        .boolean: "b", .smallint: "s", .integer: "i", .bigint: "l", .real: "f", .double: "g", .bytea: "z",
        .date: "tdD", .time: "ttu", .timestamp: "tsu:", .timestamptz: "tsu:UTC", .interval: "tin", .uuid: "w:16",
    ]

    static func format(of type: DataType) -> String { type.element == nil ? formats[type] ?? "u" : "+l" }
}

/// An `ArrowSchema` that is lent to plug-ins. It is never freed.
// SAFETY: nothing writes to it after it is made.
struct BorrowedSchema: @unchecked Sendable {
    let pointer: UnsafeMutablePointer<ArrowSchema> = .allocate(capacity: 1)

    init(_ type: DataType, name: String? = nil) {
        self.init(ArrowForm.format(of: type), name, type.element.map { [BorrowedSchema($0, name: "item")] } ?? [])
    }

    init(listOf element: DataType, name: String? = nil) {
        self.init("+l", name, [BorrowedSchema(element, name: "item")])
    }

    init(batch columns: [BorrowedSchema]) { self.init("+s", nil, columns) }

    private init(_ format: String, _ name: String?, _ children: [BorrowedSchema]) {
        func kept<Element>(_ elements: [Element]) -> UnsafeMutablePointer<Element> {
            let copy: UnsafeMutablePointer<Element> = .allocate(capacity: max(elements.count, 1))
            copy.initialize(from: elements, count: elements.count)
            return copy
        }
        var schema: ArrowSchema = ArrowSchema()
        schema.format = UnsafePointer(kept(Array(format.utf8CString)))
        schema.name = UnsafePointer(kept(Array((name ?? "").utf8CString)))
        (schema.flags, schema.n_children) = (Int64(ARROW_FLAG_NULLABLE), Int64(children.count))
        schema.children = kept(children.map { Optional($0.pointer) })
        schema.release = { _ in }
        pointer.initialize(to: schema)
    }
}
