package import Dataflow

// Users can add scalar, aggregate and table functions through plug-ins, and a plug-in may have several versions of one
// function. Installing a new version must not silently change the results of a running view. So a new statement gets
// the newest version, while a view keeps the version that it was created with until the user deploys the view again in
// a release (a change of the pipeline's SQL).
//
// This file resolves calls by that rule. It also describes the version changes that a release would bring, and tracks
// the versions that a rollback has withdrawn, which ordinary statements then avoid.

extension QueryBinder {
    /// The items of plug-ins that a call may mean: the newest versions, or those that the view is bound to.
    func plugins(named name: String, kind: PluginSignature.Kind) throws(Failure) -> [PluginRegistry.Entry] {
        let kept: Relation? = catalog.keepsPlugins ? catalog.replaced.flatMap { catalog[$0] } : nil
        guard let view: Relation = innermostView ?? kept else {
            // A version that a rollback has withdrawn is chosen again only by a release.
            let withdrawn: Set<String> = catalog.beforeRelease == nil ? catalog.withdrawnPlugins : []
            return PluginRegistry.candidates(named: name, kind: kind).map { newest in
                guard withdrawn.contains(newest.signature.key), !name.contains("@") else { return newest }
                let earlier: [PluginRegistry.Entry] = PluginRegistry.all.filter {
                    $0.signature.name == name
                        && $0.signature.arguments.map(\.type) == newest.signature.arguments.map(\.type)
                        && !withdrawn.contains($0.signature.key)
                }
                return earlier.max { $0.signature.version < $1.signature.version } ?? newest
            }
        }
        let bound: [PluginSignature] = (view.plugins ?? []).compactMap(PluginSignature.init).filter {
            $0.kind == kind && ($0.name == name || "\($0.name)@\($0.version)" == name)
        }
        // A view that is rebuilt because its inputs change may get a new call, from an expectation.
        if bound.isEmpty, innermostView == nil { return PluginRegistry.candidates(named: name, kind: kind) }
        var entries: [PluginRegistry.Entry] = []
        // If the view calls several versions, its text names the older ones.
        for own in bound where !bound.contains(where: { $0.arguments == own.arguments && $0.version > own.version }) {
            guard let entry: PluginRegistry.Entry = PluginRegistry.entry(key: own.key) else {
                throw Failure(
                    .undefinedFunction, "this node lacks the function \(own.title)",
                    hint: "Start it with the plug-in that has this version, or release the view anew.")
            }
            entries.append(entry)
        }
        return entries
    }

    func note(plugin key: String) { if viewDepth == 0 { pluginKeys.insert(key) } }

    /// The value of ``Relation/plugins``.
    var calledPlugins: [String]? { pluginKeys.isEmpty ? nil : pluginKeys.sorted() }
}

/// Binds calls of plug-ins' functions. These take precedence over built-in functions, so that a function added in a
/// later version of Dataprism cannot change what a call means.
extension ExpressionBinder {
    func isPlugin(_ call: CallSyntax, _ kind: PluginSignature.Kind) throws(Failure) -> Bool {
        try queries?.plugins(named: call.name, kind: kind).isEmpty == false
    }

    /// Binds a call of a plug-in's function. Returns nil if the call is of another function.
    func pluginCall(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression? {
        if queries == nil, !PluginRegistry.candidates(named: call.name).isEmpty,
            !FunctionRegistry.functionNames.contains(call.name)
        {
            throw .unsupported(
                "the function of a plug-in in \(clause)", at: location, hint: "Call it in a view, or in the INSERT.")
        }
        if try isPlugin(call, .aggregate) {
            return call.over == nil ? try aggregate(call, location) : try window(call, location)
        }
        if try isPlugin(call, .table) { return try set(call, location) }
        guard try isPlugin(call, .scalar) else { return nil }
        try checkPlain(call, location)
        do throws(Failure) {
            let (entry, arguments): (PluginRegistry.Entry, [Expression]) = try plugin(call, .scalar, location)
            return .call(entry.signature.key, arguments, type: entry.signature.results[0].type)
        } catch {
            guard error.location == location, FunctionRegistry.functionNames.contains(call.name) else { throw error }
            return nil
        }
    }

    /// The item that PostgreSQL would choose, and the arguments converted to its types.
    func plugin(_ call: CallSyntax, _ kind: PluginSignature.Kind, _ location: Int) throws(Failure)
        -> (entry: PluginRegistry.Entry, arguments: [Expression])
    {
        let all: [PluginRegistry.Entry] = try queries?.plugins(named: call.name, kind: kind) ?? []
        let signatures: [[DataType]] = all.map { $0.signature.arguments.map(\.type) }
        let operands: [Bound] = try bindAll(call.arguments)
        guard call.argumentNames.allSatisfy({ $0 == nil }) else {
            throw missing(
                call, operands, location, hint: "A plug-in's function takes its arguments by position, not by name.")
        }
        let place: Int
        do { place = try choose(signatures, call, operands, location) } catch {
            var failure: Failure = error
            failure.hint =
                "There is \(PluginSignature.titles(all.map(\.signature.key))). You might need to add explicit type casts."
            throw failure
        }
        queries?.note(plugin: all[place].signature.key)
        return (all[place], try converted(operands, to: signatures[place]))
    }

    func pluginAggregate(_ call: CallSyntax, filter: Expression?, _ location: Int) throws(Failure) -> AggregateUse {
        guard !call.isWithinGroup else {
            throw Failure(
                .wrongObjectType, "\(call.name) is not an ordered-set aggregate, so it cannot have WITHIN GROUP",
                at: location)
        }
        let (entry, values): (PluginRegistry.Entry, [Expression]) = try plugin(call, .aggregate, location)
        var use: AggregateUse = AggregateUse(
            function: .plugin, arguments: values, filter: filter, type: entry.signature.results[0].type)
        (use.key, use.isDistinct, use.orderBy) = (entry.signature.key, call.isDistinct, try sortUses(call.orderBy))
        if use.isDistinct {
            for value in values { try Resolution.checkEquality(of: value.type, at: location) }
            guard use.orderBy.allSatisfy({ values.contains($0.expression) }) else {
                throw Failure(
                    .invalidColumnReference,
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                    at: location)
            }
        } else if use.orderBy.isEmpty, (entry.body as? any PluginAggregate)?.adds == true {
            use.function = .accumulator
        }
        use = use.guarded
        let tests: [Expression] = zip(use.arguments, entry.signature.arguments).filter { !$1.takesNull }.map {
            .not(.isNull($0.0))
        }
        use.filter = Plan.conjunction([filter].compactMap { $0 } + tests)
        return use
    }
}

extension Relation {
    /// Describes how the relation would change if it were released anew. There is one sentence for each function that
    /// it calls without naming a version, and of which this node has another version.
    package var pluginUpdates: [String] {
        (plugins ?? []).compactMap(PluginSignature.init).compactMap { old in
            let newest: PluginSignature? = PluginRegistry.candidates(named: old.name, kind: old.kind).map(\.signature)
                .first {
                    $0.arguments.map(\.type) == old.arguments.map(\.type)
                }
            guard kind != .sink, schema == nil || recorded != nil, newest?.key != old.key,
                !statement.contains("\"\(old.name)@\(old.version)\""), recorded?.options["code"]?.contains("@") != true
            else { return nil }
            return
                "\"\(name)\" goes from \(old.title) to \(newest.map { "version \($0.version)" } ?? "what this node has")"
        }
    }
}

extension Catalog {
    /// Returns the keys of the plug-in functions that the relations `ids` call, and of which the catalog `after` uses
    /// an earlier version. nil if there are none.
    package func plugins(leaving ids: [RelationID], in after: Catalog) -> [String]? {
        func signatures(of relations: [Relation]) -> [PluginSignature] {
            Set(relations.flatMap { $0.plugins ?? [] }).compactMap { PluginSignature(key: $0) }
        }
        let served: [PluginSignature] = signatures(of: after.entries(with: .plugins))
        var keys: [String] = []
        for own in signatures(of: ids.compactMap { self[$0] })
        where served.contains(where: { $0.name == own.name && $0.version < own.version }) {
            keys.append(own.key)
        }
        return keys.isEmpty ? nil : keys.sorted()
    }

    /// The function versions that a rollback has withdrawn, and that no active relation has used since.
    var withdrawnPlugins: Set<String> {
        let keys = Set(releases.all.flatMap { $0.withdrawnPlugins ?? [] })
        return keys.isEmpty ? keys : keys.subtracting(entries(with: .plugins).flatMap { $0.plugins ?? [] })
    }
}
