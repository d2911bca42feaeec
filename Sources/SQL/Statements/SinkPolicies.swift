package import Dataflow

/// Plans a sink whose owner, the user who has created it, is restricted by row-level security policies. The policies'
/// conditions become a part of the sink's plan, so that the sink cannot export rows that its owner may not read.
/// ``CreateSink`` gets the input of a sink from here, and `followingPolicies` plans an existing sink anew when the
/// policies change.
enum SinkPolicies {
    /// The rows of a sink's input that the client may read.
    struct Input {
        var plan: Plan
        var columns: [Scope.Column]
        /// The input, and what the sub-queries of its policies read.
        var dependencies: [RelationID]
        /// The input by its name. nil unless policies hide rows.
        var binding: [String: RelationID]?
        /// The rows before the policies. nil unless policies hide rows.
        var whole: Plan?
    }

    static func input(_ name: NameSyntax, _ catalog: Catalog) throws(Failure) -> Input {
        guard let relation: Relation = catalog[name], let refusal = catalog.refusal, refusal(.read, relation.id) != nil,
            let part: Restriction = catalog.restriction?(relation.id), part.columns == nil, let rows = part.rows
        else {
            let binder = QueryBinder(forSinkIn: catalog)
            let (plan, columns) = try binder.relation(name)
            return Input(plan: plan, columns: columns, dependencies: binder.dependencies)
        }
        // A sink without any policy would empty its target, as between ENABLE ROW LEVEL SECURITY and the first CREATE
        // POLICY.
        guard !rows.any.isEmpty else {
            throw Failure(
                .insufficientPrivilege,
                "permission denied: no policy on \(relation.name) gives \"\(part.user)\" any rows", at: name.location)
        }
        try part.checkKept(on: relation)
        var open: Catalog = catalog
        open.refusal = { use, id in use == .read && id == relation.id ? nil : refusal(use, id) }
        let reader = QueryBinder(forSinkIn: open)
        var (whole, columns) = try reader.relation(name)
        let policies = QueryBinder(forSinkIn: catalog)
        let plan: Plan = try part.apply(to: whole, &columns, of: relation, policies)
        return Input(
            plan: plan, columns: columns, dependencies: Set(reader.dependencies + policies.dependencies).sorted(),
            binding: [relation.name: relation.id], whole: whole)
    }
}

extension QueryBinder {
    /// A sink has no query of its own, so a plain view that it reads computes in the view's own time zone.
    fileprivate convenience init(forSinkIn catalog: Catalog) {
        self.init(catalog: catalog, mode: .maintained)
        passesStyleOn = false
    }
}

extension Restriction {
    /// Refuses conditions that only a session can evaluate.
    func checkKept(on relation: Relation) throws(Failure) {
        let conditions: [RowCondition] = (rows?.any ?? []) + (rows?.all ?? [])
        let calls: [CallSyntax] = try DeepStack.run { () throws(Failure) in
            let trees = try conditions.map { condition throws(Failure) in try ExpressionSyntax(stored: condition.text) }
            return SyntaxShape.nodes(CallSyntax.self, in: trees)
        }
        guard calls.contains(where: { $0.plainName == "current_setting" }) else { return }
        throw Failure(
            .insufficientPrivilege,
            "permission denied: a policy on \(relation.name) reads a setting of the session, and a sink has no session",
            hint: "Give the sink's owner a policy that does not call current_setting.")
    }
}

extension Catalog {
    /// The change that plans a sink anew under the policies of this catalog's client. As after a release, the sink then
    /// writes the difference to what it has written.
    ///
    /// - Throws: why the sink cannot follow these policies.
    package func followingPolicies(_ sink: Relation, _ connectors: [ConnectorDescription]) throws(Failure)
        -> [CatalogOperation]
    {
        guard case .sink(let target)? = state.node(sink.node)?.kind, let input: Relation = state.input(ofSink: sink)
        else { preconditionFailure("a sink has a node and an input") }
        var new: Deployment = try CreateSink.deployment(
            sink.name, from: NameSyntax(input, at: 0), connector: target.connector, options: target.options,
            sink.statement, applying([.drop([sink.id])]), connectors
        ).0
        guard !readsDeletedRecords(new.relation) else {
            throw Failure(
                .objectNotInPrerequisiteState,
                "a retention has deleted records of its input, so the rows that it has written cannot be computed again"
            )
        }
        new.relation.owner = sink.owner
        try new.succeed(sink: sink, in: self)
        return [.drop([sink.id]), .create(new)]
    }
}
