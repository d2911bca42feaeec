internal import CPlugin

/// The root of a plug-in: a shared library with which users add their own functions, processors and connectors to a
/// Dataprism node. A `Plugin` lists these items, and the rest of this file exports them through the node's C interface.
/// Return it from the library's entry point:
///
/// ```swift
/// @_cdecl("dataprism_plugin")
/// public func plugin() -> UnsafeRawPointer {
///     Plugin("weather") {
///         ScalarFunction("celsius") { (fahrenheit: Double) in (fahrenheit - 32) / 1.8 }
///     }.export()
/// }
/// ```
public struct Plugin {
    private let name: String
    private let items: [ItemDefinition]

    /// The name is for messages, and for `dataprism.functions`.
    public init(_ name: String, @PluginBuilder _ items: () -> [any PluginItem]) {
        (self.name, self.items) = (name, items().map(\.definition))
    }

    /// The plug-in as the C interface describes it. It stays for as long as the process lives.
    public func export() -> UnsafeRawPointer {
        let plugin: DataprismPlugin = DataprismPlugin(
            interface_version: DATAPRISM_PLUGIN_INTERFACE, name: forever(name), item_count: Int32(items.count),
            items: forever(items.map(\.exported)))
        return UnsafeRawPointer(forever([plugin]))
    }
}

/// A function, processor, source or sink that a ``Plugin`` lists.
public protocol PluginItem {
    /// The description of the item that the node loads.
    var definition: ItemDefinition { get }
}

/// Lets a ``Plugin`` list its items one below the other.
@resultBuilder
public enum PluginBuilder {
    /// One item.
    public static func buildExpression(_ item: any PluginItem) -> [any PluginItem] { [item] }

    /// The items of all lines.
    public static func buildBlock(_ items: [any PluginItem]...) -> [any PluginItem] { items.flatMap { $0 } }

    /// The items of a loop.
    public static func buildArray(_ items: [[any PluginItem]]) -> [any PluginItem] { items.flatMap { $0 } }
}

/// An item as the node sees it. The kit's own types make these.
public struct ItemDefinition: Sendable {
    typealias Compute = @Sendable (Call) throws -> ColumnWriter

    /// Such as `DATAPRISM_SCALAR`.
    var kind: Int
    var name: String
    var version: Int
    var help: String?
    var arguments: [Field] = []
    var results: [Field] = []
    var compute: Compute?
    var add: Compute?
    var remove: Compute?
    /// Makes `DataprismItem.methods`.
    var methods: (@Sendable () -> UnsafeRawPointer)?
    /// The data that the functions in `methods` need. They find it through ``of(_:)``.
    var context: (any Sendable)?

    private final class Box {
        let definition: ItemDefinition

        init(_ definition: ItemDefinition) { self.definition = definition }
    }

    static func of(_ item: UnsafePointer<DataprismItem>?) -> ItemDefinition {
        Unmanaged<Box>.fromOpaque(item.unsafelyUnwrapped.pointee.data).takeUnretainedValue().definition
    }

    fileprivate var exported: DataprismItem {
        var item: DataprismItem = DataprismItem()
        (item.kind, item.name, item.version) = (Int32(kind), forever(name), Int32(exactly: version) ?? 0)
        (item.argument_count, item.arguments) = (Int32(arguments.count), forever(arguments.map(\.exported)))
        (item.result_count, item.results) = (Int32(results.count), forever(results.map(\.exported)))
        (item.help, item.methods) = (help.map(forever), methods?())
        if compute != nil { item.compute = { Call.run(ItemDefinition.of($0).compute, $1) } }
        if add != nil { item.add = { Call.run(ItemDefinition.of($0).add, $1) } }
        if remove != nil { item.remove = { Call.run(ItemDefinition.of($0).remove, $1) } }
        item.data = Unmanaged.passRetained(Box(self)).toOpaque()
        return item
    }
}

/// An argument, or a column of a result.
struct Field: Sendable {
    var name: String?
    var type: SQLType

    init(_ name: String?, _ type: SQLType) { (self.name, self.type) = (name, type) }

    static func all<each Value: SQLValue>(_ types: repeat (each Value).Type) -> [Field] {
        var fields: [Field] = []
        for type in repeat each types { fields.append(Field(nil, type.sqlType)) }
        return fields
    }

    var exported: DataprismField {
        DataprismField(name: name.map(forever), type: forever(type.name), takes_null: type.isOptional ? 1 : 0)
    }
}

/// One call from the node to a function, with a batch of rows.
struct Call {
    private let call: UnsafeMutablePointer<DataprismCall>
    /// The batch, whose child columns are the arguments.
    let input: ColumnReader

    /// Runs `compute` and hands its result to the node. An error that `compute` throws fails the whole batch.
    static func run(_ compute: ItemDefinition.Compute?, _ call: UnsafeMutablePointer<DataprismCall>?) {
        guard let compute, let call else { return }
        let own: Call = Call(call: call, input: ColumnReader(call.pointee.input.pointee))
        do {
            call.pointee.output.pointee = try compute(own).export()
        } catch {
            own.fail(row: -1, error)
        }
    }

    func fail(row: Int, _ error: any Error) { call.pointee.fail(call, Int64(row), String(describing: error)) }

    /// The arguments from `first` on.
    func columns<each Value: SQLValue>(_: repeat (each Value).Type, from first: Int = 0) -> (repeat Column<each Value>)
    {
        var place: Int = first - 1
        func next<Next: SQLValue>(_: Next.Type) -> Column<Next> {
            place += 1
            return Column(input.child(place))
        }
        return (repeat next((each Value).self))
    }

    /// Builds a column by calling `value` for each row. An error fails only its row.
    func map<Result: SQLValue>(_ value: (_ row: Int) throws -> Result) -> ColumnWriter {
        let column: ColumnWriter = ColumnWriter(Result.sqlType)
        for row in 0..<input.count {
            do {
                try value(row).write(to: column)
            } catch {
                fail(row: row, error)
                column.appendNull()
            }
        }
        return column
    }
}

/// An error with a message. Any other error will do too: the dead letter has its description.
public struct PluginError: Error, Hashable, CustomStringConvertible {
    /// The message.
    public let description: String

    /// Say what is wrong with the row.
    public init(_ message: String) { description = message }
}

/// A copy that is never freed.
func forever<Element>(_ elements: [Element]) -> UnsafePointer<Element> {
    let copy: UnsafeMutablePointer<Element> = .allocate(capacity: max(elements.count, 1))
    copy.initialize(from: elements, count: elements.count)
    return UnsafePointer(copy)
}

func forever(_ text: String) -> UnsafePointer<CChar> { forever(Array(text.utf8CString)) }
