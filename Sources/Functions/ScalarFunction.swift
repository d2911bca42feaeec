/// One signature of a scalar SQL function, with its *kernel*: the closure that computes the function for a whole batch
/// of rows. ``FunctionRegistry`` lists all of them.
///
/// Operators (`+`), casts (`cast`) and named functions are all entries. To add a function, add an entry to the file of
/// its family, and tests.
package struct ScalarFunction: Sendable {
    /// The SQL name in lower case, an operator's symbol, or `cast`.
    package let name: String
    package let arguments: [DataType]
    package let result: DataType
    /// A strict function gives NULL if an argument is NULL, and its kernel reports no errors for those rows.
    package let isStrict: Bool
    /// What the value may depend on besides the arguments. A function that a view may call depends on nothing else.
    package let volatility: Volatility
    /// Whether a call takes much longer than a lookup of its text argument. If so, results are cached for texts that
    /// come again (``KnownResults``).
    package var isCostly = false
    /// One sentence for the function reference.
    package let documentation: String
    package let kernel: Kernel

    /// PostgreSQL's classes of functions. A materialized view must be a function of the log alone, so it cannot call a
    /// volatile function.
    package enum Volatility: String, Sendable {
        case immutable, stable, volatile
    }

    /// Computes a batch. All `arguments` have `count` rows, and so has the result, whose type is ``result``.
    ///
    /// For a strict function, `validity` marks the rows in which no argument is NULL. The evaluator makes the result
    /// NULL in the other rows, so the kernel need not, and it must not report errors for them. Kernels never trap,
    /// whatever bits such a row holds. For a function that is not strict, `validity` marks the rows whose result is
    /// needed.
    package typealias Kernel =
        @Sendable (_ arguments: [Column], _ count: Int, _ validity: Validity?, _ errors: inout [RowError]) -> Column

    package init(
        _ name: String, _ arguments: [DataType], _ result: DataType, isStrict: Bool = true,
        volatility: Volatility = .immutable, _ documentation: String,
        kernel: @escaping Kernel
    ) {
        self.name = name
        self.arguments = arguments
        self.result = result
        self.isStrict = isStrict
        self.volatility = volatility
        self.documentation = documentation
        let readsArrays = result == .numeric && arguments.contains { $0.element == .numeric || $0.bound == .numeric }
        // A *wide* number (over 38 digits) only points to its digits, which lie in an argument or in the thread's
        // scratch memory. The wrapper makes the result column own these digits, and then frees the scratch memory.
        self.kernel = { arguments, count, validity, errors in
            let scratch = DecimalScratch.count
            let made = kernel(arguments, count, validity, &errors)
            if !readsArrays, DecimalScratch.count == scratch, arguments.allSatisfy({ $0.wides == nil }) { return made }
            defer { DecimalScratch.release(to: scratch) }
            return made.masked(by: validity).owningWides()
        }
    }

    /// The function's name in stored query plans: `name(type,type)`. Never change it once a version of Dataprism has
    /// shipped with it.
    package var key: String { "\(name)(\(arguments.map(\.name).joined(separator: ",")))" }
}
