internal import Dataflow

/// Reads the options of CREATE MATERIALIZED VIEW from its `WITH (…)` and from `EMIT ON WINDOW CLOSE`, and adds the
/// operators that they call for. ``ViewBinder`` uses it while compiling the view. Three options change which rows the
/// view shows:
/// - `EMIT ON WINDOW CLOSE` shows a time window only once it is closed, so that no more records can enter it.
/// - `keep` removes a window some time after it has closed.
/// - `partial` shows results even though an input row has failed, or still waits for the *answer* of a recorded
///   function (a call of an external model or service). By default such results are held back.
///
/// The other options are `memory`, `freshness`, `background` and `recursion_limit`; see their properties. The file also
/// parses `EMIT ON WINDOW CLOSE`, and warns of a view whose windows close only when later records arrive.
struct ViewOptions {
    /// The view's memory limit, in bytes.
    private(set) var memory: Int?
    /// How far the view may fall behind its input, in microseconds. ``Promise/option`` is this option's name.
    private(set) var freshness: Int64?
    /// Whether CREATE returns at once, while the view's first rows are still being computed.
    private(set) var isBackground: Bool
    /// See ``UnknownRows/isPartial``.
    private var isPartial: Bool = false
    /// Whether results of aggregates or ranks wait for answers.
    private(set) var holdsResults: Bool = false
    /// Set if the planner cannot tell which results a failed input row would have changed. It says which kinds of
    /// failed rows then make the whole view unreadable.
    private(set) var failureHold: FailureHold?
    /// For how many microseconds a closed window stays.
    private var keep: (length: Int64, location: Int)?
    /// The position of `EMIT ON WINDOW CLOSE` in the statement's text, or nil without that clause.
    private let emitsOnClose: Int?
    /// How many levels deep a recursive query may go.
    private(set) var recursionLimit: Int = standardRecursionLimit
    /// The options that do not affect the view's rows, and so can be changed on a running view. Changing any other
    /// option builds a new version of the view.
    static let inPlace: Set<String> = ["memory", Promise.option, "background"]
    static let standardRecursionLimit: Int = 1_000_000

    init(_ create: CreateViewSyntax) throws(Failure) {
        (emitsOnClose, isBackground) = (create.emitsOnClose, !create.waitsForRows)
        for option in create.options {
            switch option.name {
            case "memory": memory = try ViewBinder.memory([option])
            case Promise.option: freshness = try Promise.length(option)
            case "background", "partial":
                guard let flag: Bool = option.flag else { throw Self.invalid(option, "It is true or false.") }
                if option.name == "partial" { isPartial = flag } else { isBackground = flag }
            case "recursion_limit":
                guard let levels = Int(option.value), levels > 0 else {
                    throw Self.invalid(option, "It is a number of levels, such as 1000.")
                }
                recursionLimit = levels
            case "keep":
                guard let length: Int64 = OptionType.microseconds(option.value) else {
                    throw Self.invalid(option, "It is a length of time without months, such as '7 days'.")
                }
                keep = (length, option.location)
            default:
                throw Failure(
                    .invalidParameterValue, "unknown option \"\(option.name)\" of a materialized view",
                    at: option.location,
                    hint:
                        "Its options are memory = '512MB', freshness = '5 seconds', keep = '7 days', recursion_limit = 1000, partial = true and background = true."
                )
            }
        }
        if let keep, keep.length == 0, emitsOnClose != nil {
            throw Failure(
                .invalidParameterValue, "with EMIT ON WINDOW CLOSE and a keep of zero, the view would never have a row",
                at: keep.location)
        }
    }

    /// The columns whose times say when each window closes. It is set only if an answer of a recorded function can
    /// still change a window after that time.
    private var closings: [EventTimeColumn]?

    private static func invalid(_ option: OptionSyntax, _ hint: String) -> Failure {
        Failure(
            .invalidParameterValue, "invalid value for option \"\(option.name)\": \"\(option.value)\"",
            at: option.location, hint: hint)
    }

    /// Lowers the plan without the results that a failed or waiting row could change.
    mutating func knownRows(of plan: Plan, _ lowering: Lowering) throws(Failure) -> Lowered {
        var unknown = UnknownRows(lowering)
        unknown.isPartial = isPartial
        unknown.holdsWholeWindows = emitsOnClose != nil
        let rows: Plan = try unknown.knownRows(of: plan)
        holdsResults = unknown.findings.holdsResults
        failureHold = unknown.failureHold(of: plan)
        return try unknown.lower(plan.mayWait ? try completeWindows(rows, of: plan, unknown) : rows, of: plan)
    }

    /// Finds when the windows of a plan with recorded functions close. With `EMIT ON WINDOW CLOSE`, they wait for all
    /// answers.
    private mutating func completeWindows(_ rows: Plan, of plan: Plan, _ unknown: UnknownRows) throws(Failure) -> Plan {
        let lowering: Lowering = unknown.lowering
        guard let location: Int = emitsOnClose ?? keep?.location, case let fixed = try unknown.withoutAnswers(plan),
            fixed != plan
        else { return rows }
        let trial = Lowering(mode: .maintained, owner: lowering.owner, catalog: lowering.catalog)
        guard try trial.lower(plan).eventTimes.isEmpty else { return rows }
        let times: [EventTimeColumn] = try trial.closings(
            of: try trial.lower(fixed), for: emitsOnClose == nil ? "keep" : "EMIT ON WINDOW CLOSE", at: location)
        closings = times
        return emitsOnClose == nil ? rows : try unknown.complete(rows, of: plan, times: times.map(\.column))
    }

    /// Prepares the rows for the operator that stores the view: sends each row to the worker thread that owns its
    /// `key`, and leaves out the windows that the view does not show.
    func shown(_ rows: Lowered, by key: [Int], _ lowering: Lowering) throws(Failure) -> Lowered {
        try windows(of: key.isEmpty ? rows : lowering.placed(rows, by: key), lowering)
    }

    /// Leaves out the windows that the view does not show, by adding *gates*: filters that compare a row's time with
    /// the watermark, the event time that the input has reached. A gate of the kind `.waits` shows a row from its time
    /// on. `.closes` does the same for rows that are final by then, and `.keeps` shows a row until its time.
    func windows(of all: Lowered, _ lowering: Lowering) throws(Failure) -> Lowered {
        var rows: Lowered = all
        func times(for clause: String, at location: Int) throws(Failure) -> [EventTimeColumn] {
            if let closings { closings } else { try lowering.closings(of: rows, for: clause, at: location) }
        }
        if let location: Int = emitsOnClose {
            rows = lowering.gate(
                closings == nil ? .closes : .waits, rows, try times(for: "EMIT ON WINDOW CLOSE", at: location))
        }
        if let keep {
            var moments: [EventTimeColumn] = try times(for: "keep", at: keep.location)
            for place in moments.indices {
                moments[place].offset = Int64(clamping: Int128(moments[place].offset) + Int128(keep.length))
            }
            rows = lowering.gate(.keeps, rows, moments)
        }
        if closings != nil { rows.eventTimes = [] }
        return rows
    }
}

extension Deployment {
    /// Returns a notice for a view that waits for the watermark of a table that gets pushes, because such a view may
    /// stay empty for a reason that few would think of.
    func watermarkNotice(_ catalog: Catalog) -> String? {
        for node in graph.nodes {
            guard case .watermark(let tables) = node.kind else { continue }
            for schema in tables.compactMap({ catalog[$0]?.schema }) where schema.connector == "http" {
                return
                    "\"\(relation.name)\" follows the watermark of \"\(catalog.name(of: schema.id))\": only records with later event times move it"
            }
        }
        return nil
    }
}

extension OptionSyntax {
    /// nil if the value is no boolean.
    var flag: Bool? {
        switch value.lowercased() {
        case "true", "on", "yes", "1": true
        case "false", "off", "no", "0": false
        default: nil
        }
    }
}

extension StatementParser {
    /// Parses a materialized view with `EMIT ON WINDOW CLOSE` behind its query. nil for all other statements.
    func viewWithEmit() throws(Failure) -> StatementSyntax? {
        var tail: StatementParser = self
        while let next: Token = tail.rest.first, !next.isWord("emit", in: text) || !tail.sees("EMIT ON WINDOW") {
            tail.rest.removeFirst()
        }
        guard !tail.isAtEnd else { return nil }
        let (location, words): (Int, Int) = (tail.location, tail.rest.startIndex)
        try tail.expect("EMIT ON WINDOW CLOSE")
        var whole: StatementParser = self
        whole.rest = rest[..<words]
        let syntax: StatementSyntax = try whole.postgres(whole.rest.count) { reader, node throws(Failure) in
            try reader.statement(node)
        }
        guard case .createView(var view) = syntax, view.isMaterialized else {
            throw Failure(.syntaxError, "only a materialized view can EMIT ON WINDOW CLOSE", at: location)
        }
        if tail.take("WITH NO DATA") { view.waitsForRows = false } else { _ = tail.take("WITH DATA") }
        guard tail.isAtEnd else { throw tail.unexpected() }
        view.emitsOnClose = location
        return .createView(view)
    }
}
