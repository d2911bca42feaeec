internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The system table `dataprism.functions`, in which users see which functions have been added to Dataprism, and which
/// relations use each. It lists three kinds: functions written in SQL, recorded functions (calls of a model or service
/// whose answers are kept in the log), and the functions and other items that plug-ins provide.
extension InternalSchema {
    private struct Function {
        var schema: String?
        var name: String
        var kind: String
        var version: Int?
        var arguments: String
        var result: String
        var plugin: String?
        var nodes: [String] = []
        var isAvailable: Bool = true
        var usedBy: [String]
        var owner: String?
        var comment: String?
        var definition: String?
        var impurity: String?
    }

    static let functions: SystemTable = table(
        "functions", of: Function.self,
        [
            .text("schema") { $0.schema }, .text("name") { $0.name }, .text("kind") { $0.kind },
            .text("language") { $0.version == nil ? "sql" : "plugin" }, .count("version") { $0.version },
            .text("arguments") { $0.arguments }, .text("result") { $0.result }, .text("plugin") { $0.plugin },
            .texts("nodes") { $0.nodes }, .flag("available") { $0.isAvailable }, .texts("used_by") { $0.usedBy },
            .text("owner") { $0.owner }, .text("comment") { $0.comment }, .text("definition") { $0.definition },
            .text("impurity") { $0.impurity },
        ]
    ) { context in inSQL(context) + recorded(context) + ofPlugins(context, await context.runtime.pluginsOfNodes()) }

    private static func users(_ context: SystemContext, where uses: (Relation) -> Bool) -> [String] {
        context.catalog.ordered.filter { uses($0) && context.allows(.see($0.id)) }.map(\.name)
    }

    private static func inSQL(_ context: SystemContext) -> [Function] {
        context.catalog.state.functions.compactMap { function in
            guard let head: FunctionHead = function.function else { return nil }
            return Function(
                schema: function.schemaName, name: head.name, kind: head.returnsSet ? "table" : "scalar",
                arguments: head.argumentsText(withDefaults: true), result: head.resultText(function.columns),
                usedBy: users(context) { $0.dependencies.contains(function.id) }, owner: function.owner ?? Access.admin,
                comment: function.comment,
                definition: context.allows(.steer(function.id))
                    ? SQLText.definition(of: function, in: context.catalog) : nil)
        }
    }

    private static func recorded(_ context: SystemContext) -> [Function] {
        context.catalog.entries(with: .recorded).filter { context.allows(.see($0.id)) }.map {
            table in
            Function(
                schema: table.schemaName, name: table.localName, kind: "recorded",
                arguments: table.parameters.map { "\(SQLText.typed($0.name)) \($0.type.name)" }.joined(separator: ", "),
                result: table.resultType.name, usedBy: users(context) { $0.dependencies.contains(table.id) },
                owner: table.owner ?? Access.admin, comment: table.comment,
                definition: context.allows(.steer(table.id)) ? SQLText.definition(of: table, in: context.catalog) : nil)
        }
    }

    private static func ofPlugins(_ context: SystemContext, _ nodes: [String: [String]]) -> [Function] {
        func list(_ fields: [PluginSignature.Field]) -> String {
            fields.map { ($0.name.map { SQLText.typed($0) + " " } ?? "") + $0.type.name }.joined(separator: ", ")
        }
        let keys: Set<String> = Set(nodes.keys).union(context.catalog.ordered.flatMap { $0.plugins ?? [] })
        return keys.sorted().compactMap { key in
            let loaded: PluginSignature? = PluginRegistry.entry(key: key)?.signature
            guard let own: PluginSignature = loaded ?? PluginSignature(key: key) else { return nil }
            let givesRows: Bool = own.kind == .table || own.kind == .processor
            return Function(
                name: own.name, kind: own.kind.rawValue, version: own.version, arguments: list(own.arguments),
                result: givesRows ? "TABLE(\(list(own.results)))" : list(own.results), plugin: loaded?.plugin,
                nodes: nodes[key] ?? [], isAvailable: nodes[key] != nil,
                usedBy: users(context) { $0.plugins?.contains(key) == true },
                comment: own.help.isEmpty ? nil : own.help, impurity: PluginPurity.finding(of: key))
        }
    }
}

/// Prints a function's arguments and result as PostgreSQL does.
extension FunctionHead {
    func argumentsText(withDefaults: Bool) -> String {
        parameters.map { parameter in
            let standard: String? = withDefaults ? parameter.standard.map { "DEFAULT \($0)" } : nil
            return [parameter.name.map(SQLText.typed), parameter.type.name, standard].compactMap { $0 }.joined(
                separator: " ")
        }.joined(separator: ", ")
    }

    func resultText(_ columns: [ColumnSchema]) -> String {
        guard returnsRow, returnsSet else {
            return (returnsSet ? "SETOF " : "") + (columns.count > 1 ? "record" : columns[0].type.name)
        }
        return "TABLE(\(columns.map { "\(SQLText.typed($0.name)) \($0.type.name)" }.joined(separator: ", ")))"
    }
}
