/// Describes one overload of a set-returning SQL function, such as `unnest`, which turns each input row into any number
/// of output rows. It has the function's name, its types, and its *kernel*: the closure that makes the output rows for
/// a whole batch of input rows. ``TableFunctionRegistry``, further down, finds these functions for the SQL compiler and
/// for running queries.
package struct TableFunction: Sendable {
    /// A column of its result.
    package struct Output: Hashable, Sendable {
        package var name: String
        package var type: DataType

        package init(_ name: String, _ type: DataType) {
            self.name = name
            self.type = type
        }
    }

    /// The SQL name in lower case.
    package let name: String
    package let arguments: [DataType]
    /// The output columns. If there is only one and it has the function's name, an alias of the table renames it too.
    package let columns: [Output]
    /// The signature as the reference shows it.
    package let signature: String
    /// One sentence for the function reference.
    package let documentation: String
    package let kernel: Kernel

    /// The rows that a batch of input rows gives.
    package struct Rows {
        /// For each output row, the input row that it comes from; ascending.
        package var inputs: PooledList<Int32>
        /// The function's columns, each with `inputs.count` rows.
        package var columns: [Column]

        package init(inputs: PooledList<Int32>, columns: [Column]) {
            self.inputs = inputs
            self.columns = columns
        }
    }

    /// Makes the rows of a batch. All `arguments` have `count` rows. Where `validity` says that an argument is NULL,
    /// the kernel must give neither rows nor an error. An input row that would give more than ``rowsMax`` rows is an
    /// error (``tooMany(_:row:)``) and gives none.
    package typealias Kernel =
        @Sendable (_ arguments: [Column], _ count: Int, _ validity: Validity?, _ errors: inout [RowError]) -> Rows

    package init(
        _ name: String, _ arguments: [DataType], _ columns: [Output], signature: String? = nil, _ documentation: String,
        kernel: @escaping Kernel
    ) {
        self.name = name
        self.arguments = arguments
        self.columns = columns
        let types = arguments.map(\.name).joined(separator: ", ")
        let result =
            columns.count == 1
            ? columns[0].type.name : "(\(columns.map { "\($0.name) \($0.type.name)" }.joined(separator: ", ")))"
        self.signature = signature ?? "\(name)(\(types)) → setof \(result)"
        self.documentation = documentation
        self.kernel = kernel
    }

    /// The function's name in stored query plans. Never change it once a version of Dataprism has shipped with it.
    package var key: String { FunctionKey.of(name, arguments) }

    /// The most rows that one input row may give. The limit bounds the memory that a single row can make one step of
    /// the pipeline hold.
    package static let rowsMax = 1_000_000

    package static func tooMany(_ name: String, row: Int) -> RowError {
        RowError(row: row, code: .programLimitExceeded, message: "\(name) makes more than \(rowsMax) rows of one row")
    }
}

/// All set-returning functions, by key and by name. To add one, add an entry to the table of its family.
package enum TableFunctionRegistry {
    package static let all: [TableFunction] = SeriesFunctions.all + SetFunctions.all + WindowFunctions.all + planned

    /// Functions that only plans call, by key.
    private static let planned = ClockCondition.functions + ArrayKeys.functions

    private static let byKey: [String: TableFunction] = Dictionary(all.map { ($0.key, $0) }) { first, _ in
        preconditionFailure("two table functions have the key \(first.key)")
    }

    private static let byName: [String: [TableFunction]] = Dictionary(
        grouping: all.dropLast(planned.count), by: \.name)

    package static func function(key: String) -> TableFunction? {
        byKey[key] ?? ZonedFunctions.tableFunction(key: key) ?? PluginRegistry.entry(key: key)?.body as? TableFunction
    }

    package static func candidates(named name: String) -> [TableFunction] { byName[name] ?? [] }

    /// The functions' names, sorted.
    package static var names: [String] { byName.keys.sorted() }
}
