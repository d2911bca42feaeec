package import Dataflow

// Replacing a materialized view normally computes all its rows again, which loses history if old records were deleted.
// A user can instead change the view *from now on*: earlier records keep the results of the old query, and only later
// records get the new one. Each such change is stored with the view as a *start*: the former query, and the log offsets
// at which the new query begins.
//
// This file compiles a view that has starts. It merges the view's versions into one plan (see `PlanMerge`), and lets
// that plan take over the former version's state. For a release (a deployed change of the pipeline) that would lose
// history, it also tells the user whether a change from now on is possible instead.

/// Whether a view that would lose history can change from now on instead.
package enum StartOffer: Sendable {
    /// The ids to accept, and what cannot be carried over, in whole sentences.
    case possible(ids: [String], notes: [String])
    /// The reason completes "…, because".
    case impossible(String)
}

/// Gives the new version of a view its starts, and the state of the version before.
extension Catalog {
    /// - Parameters:
    ///   - plain: the new version as its statement alone gives it.
    ///   - bind: compiles that statement again, against the given catalog.
    package func withStarts(
        _ plain: Deployment, after old: Relation?, _ terms: StartTerms, bind: (Catalog) throws(SQLError) -> Deployment
    ) throws(SQLError) -> Deployment {
        guard plain.relation.kind == .materializedView else { return plain }
        let name: String = plain.relation.name
        var own: Catalog = self
        var starts: [ViewStart] = []
        var isNew = false
        func refusal(_ reason: String) -> SQLError {
            Self.refusal(of: name, reason, terms, lacksRecords: state.since(plain) ?? .min > old?.since ?? .min)
        }
        if !terms.kept.isEmpty || terms.beginsNow && old?.kind == .materializedView {
            do throws(Failure) {
                (starts, own.startOrder, isNew) = try DeepStack.run { () throws(Failure) in
                    try plannedStarts(of: plain.relation, after: old, terms)
                }
            } catch {
                guard terms.mayForget, !terms.beginsNow else { throw refusal(error.message) }
            }
        }
        if !starts.isEmpty { own.replans = false }
        func compiled(_ catalog: Catalog) throws(SQLError) -> Deployment {
            var new: Deployment = try bind(catalog)
            guard !starts.isEmpty else { return new }
            new.relation.starts = starts
            new.relation.joinOrders = old?.joinOrders ?? new.relation.joinOrders
            new.relation.plugins =
                Set((new.relation.plugins ?? []) + new.graph.nodes.flatMap(\.kind.expressions).plugins).sorted()
                .nilIfEmpty
            // The view itself now reads what the views read that it has copied.
            for copied in relations(among: Set(own.startOrder?.parts.flatMap(\.copiedViews) ?? [])) {
                new.relation.dependencies = Set(new.relation.dependencies + copied.dependencies).sorted()
                new.relation.exclusions =
                    Set((new.relation.exclusions ?? []) + (copied.exclusions ?? [])).sorted().nilIfEmpty
            }
            return new
        }
        // A view that reads a view with a new start gets the same input as before, up to that start.
        let inherited: Bool = state.nodes(upTo: Set(plain.graph.nodes.flatMap(\.inputs))).contains {
            self[$0.owner]?.sequence == 0 && self[$0.owner]?.inheritance?.limits != nil
        }
        /// The version as it is built without the former one's state. nil if it would read records with columns that are gone.
        func rebuilt() throws(SQLError) -> Deployment? {
            let new: Deployment = starts.isEmpty ? plain : try compiled(own)
            let readsLog: Bool = !state.estimate(of: new).tablesRead.isEmpty
            return readsLog && starts.contains(where: \.hasForgottenColumn) ? nil : new
        }
        if !isNew, !inherited, let new: Deployment = try rebuilt() { return new }
        guard let old, isNew || inherited || terms.takesState else {
            guard terms.mayForget else { throw refusal("an earlier version reads a column that is gone") }
            return plain
        }
        var alone: Catalog = own
        alone.sharing = .nothing
        var new: Deployment = try compiled(alone)
        do throws(Failure) {
            new.relation.inheritance = try DeepStack.run { () throws(Failure) in
                try StateMatch.inheritance(of: new, from: old, upTo: offsets(under: plain.relation, terms.point), self)
            }
            new.relation.sharesState = true
            return new
        } catch {
            // The merged plan gives the same rows from the log, if that still has the records.
            if let new: Deployment = try rebuilt(), !isNew || state.since(new) ?? .min <= old.since ?? .min {
                return new
            }
            if terms.mayForget, !isNew { return plain }
            throw refusal(error.message)
        }
    }

    /// The starts of a view's new version, its merged plan, and whether its last start is new.
    private func plannedStarts(of view: Relation, after old: Relation?, _ terms: StartTerms) throws(Failure)
        -> (starts: [ViewStart], order: StartOrder?, isNew: Bool)
    {
        guard terms.beginsNow || terms.keepsDefinition || saysTheSame(view, as: old) else { return ([], nil, false) }
        var versions = try ViewVersions(of: view, joinedLike: old?.id ?? view.id, self)
        var kept: [ViewStart] = terms.kept
        var added: ViewStart?
        if let old, terms.beginsNow || !terms.keepsDefinition {
            let former: ViewStart.Logic = try versions.logic(of: old)
            if versions.isPresent(former) {
                let names = Dictionary(zip(former.columns, view.columns.map(\.name))) { first, _ in first }
                for index in kept.indices {
                    kept[index].former.columns = kept[index].former.columns.map { names[$0] ?? $0 }
                }
            } else {
                guard old.sequence > 0 else { throw .noStart("its present version is not committed yet") }
                added = ViewStart(
                    offsets: offsets(under: view, terms.point), time: terms.point?.time ?? 0, release: terms.release,
                    former: former)
            }
        }
        for start in kept + [added].compactMap(\.self) { try versions.append(start) }
        guard !versions.starts.isEmpty else { return ([], nil, false) }
        let parts: [Plan] = try versions.merged(isLastNew: added != nil)
        // The dead letters of a copy would quote the rows that the copied view reads.
        for copied in relations(among: Set(parts.flatMap(\.copiedViews)))
        where state.inputs(of: copied).contains(where: { refusal?(.read, $0) != nil }) {
            throw .noStart(
                "it must compute the rows of \"\(name(of: copied.id))\" again to tell which are later, and you may not read all that this view reads"
            )
        }
        let hasIndexes: Bool = state.nodes(upTo: Set([old?.node].compactMap(\.self))).contains { $0.kind == .paths }
        return (versions.starts, StartOrder(parts: parts, joinsPlainly: !hasIndexes), added != nil)
    }

    /// Whether a changed statement has the logic that the view has now, as after a column that it reads was renamed.
    private func saysTheSame(_ view: Relation, as old: Relation?) -> Bool {
        guard let old else { return false }
        do throws(Failure) {
            let versions = try ViewVersions(of: view, joinedLike: old.id, self)
            return versions.isPresent(try versions.logic(of: old))
        } catch {
            // One of the two versions reads a relation or a column that the other lacks.
            return false
        }
    }

    /// Returns, for each table that the view reads, the offsets at which later records begin. Without a point, no
    /// record counts as later.
    private func offsets(under view: Relation, _ point: StartPoint?) -> [StartOffsets] {
        Set(tables(under: view).map(\.topic)).sorted().map { topic in
            point?.offsets.first { $0.topic == topic } ?? StartOffsets(topic: topic, offsets: [.max])
        }
    }

    /// The tables that a view reads, also through other views.
    package func tables(under view: Relation) -> [TableSchema] {
        var seen: Set<RelationID> = []
        var open: [RelationID] = view.dependencies
        while let id: RelationID = open.popLast() {
            if seen.insert(id).inserted { open += self[id]?.dependencies ?? [] }
        }
        return relations(among: seen).compactMap(\.schema)
    }

    /// - Parameter lacksRecords: whether the view would lose history if its rows were computed again.
    private static func refusal(of name: String, _ reason: String, _ terms: StartTerms, lacksRecords: Bool) -> SQLError
    {
        let id: String = StartPoint.id(forView: name)
        guard terms.beginsNow else {
            return SQLError(
                code: .dependentObjectsStillExist,
                message: "\"\(name)\" cannot keep the rows from before it was changed from now on, because \(reason)",
                hint:
                    "Accept history:\(name) to compute all its rows by its present definition, from the records that are left."
            )
        }
        let again: String =
            lacksRecords
            ? "accept history:\(name) in the place of \(id), which computes its rows from the records that are left"
            : "leave out \(id), which computes all its rows again and loses no history"
        return SQLError(
            code: .featureNotSupported, message: "\"\(name)\" cannot change from now on, because \(reason)",
            hint: "To keep its rows, create the new query as another view beside it. Or \(again).")
    }

    /// What `from-now` would do for one view. The catalog must have both versions.
    private func startOffer(for new: Relation, named name: String, after old: Relation) -> StartOffer {
        var own: Catalog = self
        own.refusal = nil
        own.sharing = .nothing
        var terms = StartTerms(kept: old.starts ?? [])
        terms.beginsNow = true
        do throws(Failure) {
            return try DeepStack.run { () throws(Failure) in
                let (starts, order, isNew) = try own.plannedStarts(of: new, after: old, terms)
                guard isNew, let order, let create: CreateViewSyntax = try StatementParser.stored(new.statement).view
                else {
                    throw .noStart("its logic is the same, and what it reads has other rows")
                }
                let sinks: [Relation] = relations(among: state.dependents(of: [old.id, new.id])).filter {
                    $0.kind == .sink
                }
                if starts[starts.count - 1].isBeside, !old.key.isEmpty,
                    let sink: Relation = sinks.first(where: { !$0.key.isEmpty })
                {
                    throw .noStart("its groups differ, so it would lose the key that sink \"\(sink.name)\" needs")
                }
                own.startOrder = order
                var options = try ViewOptions(create)
                let lowering = Lowering(mode: .maintained, owner: new.id, catalog: own)
                let rows: Lowered = try new.style.apply { () throws(Failure) in try order.rows(&options, lowering) }
                var trial = Deployment(relation: new, graph: Graph())
                let root: OperatorID = lowering.node(
                    .view(OperatorKind.View(id: new.id, key: rows.bestKey ?? [])), [rows.id], rows.types, "")
                lowering.finish(root)
                trial.relation.node = root
                trial.graph.nodes = lowering.nodes
                _ = try StateMatch.inheritance(of: trial, from: old, upTo: offsets(under: new, nil), own)
                return .possible(ids: [StartPoint.id(forView: name)], notes: starts[starts.count - 1].notes)
            }
        } catch { return .impossible(error.message) }
    }

    /// Tells whether a view that loses history in a release could change from now on instead. If it loses the history
    /// through views that it reads, the offer is to change those views. Returns nil unless both versions of the view
    /// are materialized views of the catalog.
    package func startOffer(for release: Release, member name: String) -> StartOffer? {
        func versions(_ member: Release.Member) -> (old: Relation, new: Relation)? {
            guard let old: Relation = member.old?.id.flatMap({ self[$0] }),
                let new: Relation = member.new?.id.flatMap({ self[$0] })
            else { return nil }
            return (old, new)
        }
        guard let (old, new) = release.members.first(where: { $0.name == name }).flatMap(versions),
            [old, new].allSatisfy({ $0.kind == .materializedView })
        else { return nil }
        let below: [Release.Member] = release.members.filter { member in
            guard let input = versions(member), input.new.id != new.id,
                input.new.since ?? .min > input.old.since ?? .min
            else { return false }
            return state.dependents(of: [input.new.id]).contains(new.id)
        }
        guard !below.isEmpty else { return startOffer(for: new, named: name, after: old) }
        var all: Set<String> = []
        // Only the lowest views are asked. A view that reads one of them would only pass on its offer.
        let inputs: [RelationID] = below.compactMap(\.new?.id)
        let readers: Set<RelationID> = state.dependents(of: Set(inputs.flatMap(state.readers(of:))))
        for member in below where member.new?.id.map(readers.contains) != true {
            guard case .possible(let ids, _)? = startOffer(for: release, member: member.name) else {
                return .impossible("it reads \"\(member.name)\", which cannot")
            }
            all.formUnion(ids)
        }
        return .possible(ids: all.sorted(), notes: [])
    }
}

extension Array {
    fileprivate var nilIfEmpty: [Element]? { isEmpty ? nil : self }
}
