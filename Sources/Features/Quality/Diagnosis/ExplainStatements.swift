internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
package import Session

// The statements `EXPLAIN WHY` and `EXPLAIN STOP`, with which users ask why a relation lags and what an outage would
// do. This file parses them and formats their rows. ``Diagnosis`` and ``Outage`` work out the answers.

/// Says what makes a view or a sink late or large.
struct ExplainWhy: RowStatement {
    static let form: String = "EXPLAIN WHY name"
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.name() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let relation: Relation = try binder.relation(name, "materialized view or sink", where: \.hasFreshness)
        let catalog: Catalog = binder.catalog
        return .rows("EXPLAIN WHY", needs: .see(relation.id), Cause.fields) { context in
            var diagnosis = Diagnosis(await Survey(context.services, catalog, context.rights))
            let causes: [Cause] = diagnosis.causes(of: relation)
            let head: [Cause] = causes.contains { $0.problem == .late } ? [] : [diagnosis.summary(of: relation)]
            let advice: [Cause] = await diagnosis.betterPlan(for: relation, context)
            return (head + causes + advice).enumerated().map { ($0 + 1, $1) }
        }
    }
}

/// Says what happens if a source, a view, a sink's target, a node or the log stops.
struct ExplainStop: RowStatement {
    static let form: String = "EXPLAIN STOP [SOURCE | VIEW | SINK] name | NODE 'name' | LOG [FOR '1 hour']"
    private let subject: Subject
    /// The length of the outage, in seconds.
    private var length: Double = 3_600

    private enum Subject {
        case relation(NameSyntax, kind: DefinitionKind?)
        case node(String?)
        case log
    }

    /// The assumed time, in seconds, that the nodes need to notice a silent node and decide who takes its work.
    private static let noticeTime: Double = 2

    private static let fields: [Field<Outage.Effect>] = [
        .text("aspect") { $0.aspect }, .text("subject") { $0.subject }, .text("outcome") { $0.outcome },
        .span("after") { $0.after.flatMap { $0 < 1e11 ? Int64(($0 * 1e3).rounded()) * 1_000 : nil } },
        .text("detail") { $0.detail },
    ]

    init(_ parser: inout StatementParser) throws(Failure) {
        if parser.take("LOG") {
            subject = .log
        } else if parser.take("NODE") {
            subject = .node(parser.isAtEnd || parser.sees("FOR") ? nil : try parser.string())
        } else {
            let kinds: [DefinitionKind] = [.table, .sink, .view, .materializedView]
            let kind: DefinitionKind? = parser.take("SOURCE") ? .table : kinds.first { parser.take($0.rawValue) }
            subject = .relation(try parser.name(), kind: kind)
        }
        guard parser.take("FOR") else { return }
        let location: Int = parser.location
        let text: String = try parser.string()
        guard let microseconds: Int64 = OptionType.microseconds(text), microseconds > 0 else {
            throw Failure(
                .invalidParameterValue, "invalid length of the outage: \"\(text)\"", at: location,
                hint: "It is a length of time above zero and without months, such as '2 hours'.")
        }
        length = Double(microseconds) / 1e6
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var named: Relation?
        if case .relation(let name, let kind) = subject {
            named = try binder.relation(name, kind?.word ?? "relation") { relation in
                switch kind {
                case nil: true
                case .sink: relation.kind == .sink
                case .table: relation.schema != nil
                default: relation.schema == nil && relation.kind != .sink
                }
            }
        }
        let catalog: Catalog = binder.catalog
        return .rows("EXPLAIN STOP", needs: .right(.operate), Self.fields) { [named] context in
            let survey: Survey = try await Self.survey(context, catalog)
            return try await outage(of: part(named, survey), survey, context.services).effects
        }
    }

    /// A node that has just begun needs a moment for its first samples.
    private static func survey(_ context: Action.Context, _ catalog: Catalog) async throws -> Survey {
        var survey: Survey?
        let isMeasured: Bool = await context.services.statusWatch().wait(atMost: .seconds(3)) {
            survey = await Survey(context.services, catalog, context.rights)
            return survey?.measures.nodes.isEmpty == false
        }
        if isMeasured, let survey { return survey }
        throw SessionError(
            .execution, .objectNotInPrerequisiteState,
            "nothing is measured yet, because the cluster starts or recovers",
            hint: "Try again when it is ready.")
    }

    private func part(_ named: Relation?, _ survey: Survey) throws(SessionError) -> Outage.Part {
        if let named { return named.schema != nil ? .source(named) : named.kind == .sink ? .sink(named) : .view(named) }
        guard case .node(let name) = subject else { return .log }
        let names: [String?] = survey.measures.nodes.map(\.name)
        if let place: Int = name == nil && names.count == 1 ? 0 : names.firstIndex(of: name) { return .node(place) }
        let known: String = names.compactMap { $0 }.joined(separator: ", ")
        throw SessionError(
            .execution, .undefinedObject,
            name.map { "no node named \"\($0)\" has a share of the work" } ?? "name one of the nodes",
            hint: known.isEmpty
                ? "This node is alone, and has no name: write EXPLAIN STOP NODE." : "The nodes are \(known).")
    }

    private func outage(of part: Outage.Part, _ survey: Survey, _ services: QualityServices) async throws -> Outage {
        var sharing: [RelationID] = []
        if case .source(let table) = part { sharing = await services.sourceGroup(of: table.id)?.tables ?? [] }
        var outage: Outage = Outage(part, for: length, survey, sharing: sharing)
        outage.upstreamRetentions = await Self.upstreamRetentions(of: outage.stopped, survey, services)
        guard case .node = part, !outage.isWhole else { return outage }
        let steps: [RecoveryStep] = try await services.recovery()
        let seconds: [RecoveryStep.Kind: Double] = Dictionary(
            steps.map { ($0.step, Double($0.microseconds) / 1e6) }, uniquingKeysWith: +)
        outage.takeOver = (seconds[.detect] ?? Self.noticeTime) + (seconds[.gather] ?? 0) + (seconds[.restore] ?? 0)
        outage.snapshotAge = await services.snapshotLines().last.map {
            max(0, Double(WallClock.microseconds - $0.time) / 1e6)
        }
        return outage
    }

    /// Asks the external system of each source how long it keeps records. Each is asked once, and all concurrently.
    private static func upstreamRetentions(
        of stopped: [Relation], _ survey: Survey, _ services: QualityServices
    ) async -> [(table: Relation, upstreamRetention: UpstreamRetention)] {
        var (tables, seen): ([(Relation, TableSchema)], Set<[String]>) = ([], [])
        for table in stopped where table.alert == nil {
            guard let schema: TableSchema = table.schema.map(survey.catalog.state.connected) else { continue }
            let group: String? = await services.sourceGroup(of: table.id)?.id
            if seen.insert([group ?? "", group == nil ? schema.topic : ""]).inserted { tables.append((table, schema)) }
        }
        let connectors: ConnectorRegistry = survey.connectors
        return await withTaskGroup(of: (table: Relation, upstreamRetention: UpstreamRetention).self) { group in
            for (table, schema) in tables { group.addTask { (table, await connectors.upstreamRetention(of: schema)) } }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.table.name < $1.table.name }
        }
    }
}

extension BoundStatement {
    /// An action that changes nothing, and answers with a row for each item.
    fileprivate static func rows<Item>(
        _ name: String, needs: Demand, _ fields: [Field<Item>],
        items: @escaping @Sendable (Action.Context) async throws -> [Item]
    ) -> BoundStatement {
        var action: Action = Action(name: name, needs: [needs], isReadOnly: true) { context in
            let rows: [[Datum]] = try await items(context).map { item in fields.map { $0.value(item) ?? .null } }
            return StatementResult(.rows(Rows(fields.map(\.column), rows), of: .show))
        }
        action.columns = fields.map(\.column)
        return .action(action)
    }
}

extension Cause {
    package static let fields: [Field<(rank: Int, cause: Cause)>] = [
        .count("rank") { $0.rank }, .text("problem") { $0.cause.problem.rawValue },
        .text("cause") { $0.cause.kind?.rawValue }, .text("subject") { $0.cause.subject },
        .real("share") { $0.cause.share.map { ($0 * 1e3).rounded() / 1e3 } }, .text("finding") { $0.cause.finding },
        .text("helps") { $0.cause.kind == nil ? nil : $0.cause.helps.rawValue }, .text("advice") { $0.cause.advice },
    ]
}
