// Finds the functions that a stored plan needs but this node may lack, so that the node can refuse the plan with a
// clear reason. A plan is a graph of operators, and names each function by a text, its *key*. A plan from a later
// version of Dataprism, or a plan that uses plug-ins, can name a function that is not installed here.

extension GraphNode {
    /// The key of the first function that this build lacks, or nil if there is none. Functions of plug-ins do not
    /// count.
    package var missingFunction: String? {
        if case .expand(let expand) = kind {
            for call in expand.functions where !call.key.hasPrefix(PluginSignature.keyPrefix) {
                if TableFunctionRegistry.function(key: call.key) == nil { return call.key }
            }
        }
        return kind.expressions.lazy.compactMap(\.missingFunction).first
    }

    /// The keys of the plug-ins' items that it calls.
    package var pluginKeys: [String] {
        let own: [String] =
            switch kind {
            case .expand(let expand): expand.functions.map(\.key)
            case .aggregate(let aggregate): aggregate.calls.compactMap(\.key)
            case .over(let over):
                over.calls.compactMap { if case .aggregate(let call) = $0.function { call.key } else { nil } }
            case .process(let process): [process.key]
            case .recursion(let recursion): recursion.step.flatMap(\.pluginKeys)
            default: []
            }
        return own.filter { $0.hasPrefix(PluginSignature.keyPrefix) } + kind.expressions.flatMap(\.pluginKeys)
    }
}

extension Expression {
    /// The keys that look like calls in an expression, but are not in the registry of functions.
    private static let others: Set<String> = [attemptKey, sharingKey, listKey, "now()"]

    /// The key of the first function that this build does not have; nil if there is none.
    package var missingFunction: String? {
        if case .call(let key, _, _) = self, FunctionRegistry.function(key: key) == nil, !Self.others.contains(key),
            !key.hasPrefix(PluginSignature.keyPrefix)
        {
            return key
        }
        return children.lazy.compactMap(\.missingFunction).first
    }

    /// The keys of the plug-ins' functions that it calls.
    package var pluginKeys: [String] {
        let inner: [String] = children.flatMap(\.pluginKeys)
        guard case .call(let key, _, _) = self, key.hasPrefix(PluginSignature.keyPrefix) else { return inner }
        return [key] + inner
    }
}
