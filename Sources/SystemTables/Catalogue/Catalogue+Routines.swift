internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Describes user-defined functions, in SQL or from plug-ins, for `pg_proc` and `information_schema`, where
/// PostgreSQL's tools look for them.
extension Catalogue {
    /// The OIDs of `pg_language`.
    static let languages: [String: Int] = ["internal": 12, "c": 13, "sql": 14]

    /// The functions in SQL, and the newest versions of the functions of this node's plug-ins, which are listed in
    /// `public`.
    var ownRoutines: [CatalogueRoutine] {
        func type(_ type: DataType) -> CatalogueType? { CatalogueType.byOID[Int(type.oid)] }
        var routines: [CatalogueRoutine] = []
        for function in context.catalog.state.functions {
            guard let head: FunctionHead = function.function else { continue }
            var routine: CatalogueRoutine = CatalogueRoutine(
                oid: function.numberedOID.map(Int.init) ?? CatalogueObjects.hashed(function.id.rawValue),
                name: head.name,
                volatility: String(head.volatility.prefix(1)), isStrict: head.isStrict, returnsSet: head.returnsSet,
                arguments: head.parameters.map { type($0.type) },
                result: function.columns.count == 1 ? type(function.columns[0].type) : nil, comment: function.comment)
            (routine.schema, routine.language, routine.function) = (function.schemaName, "sql", function)
            routines.append(routine)
        }
        for own in PluginRegistry.all.map(\.signature) where [.scalar, .table, .aggregate].contains(own.kind) {
            guard PluginRegistry.candidates(named: own.name).contains(where: { $0.signature.key == own.key }) else {
                continue
            }
            var routine: CatalogueRoutine = CatalogueRoutine(
                oid: CatalogueObjects.hashed(own.key), name: own.name, kind: own.kind == .aggregate ? "a" : "f",
                isStrict: !own.arguments.contains(where: \.takesNull), returnsSet: own.kind == .table,
                arguments: own.arguments.map { type($0.type) },
                result: own.results.count == 1 ? type(own.results[0].type) : nil,
                comment: own.help.isEmpty ? nil : own.help)
            (routine.schema, routine.language) = (Namespace.standard, "c")
            routines.append(routine)
        }
        return routines
    }

    /// Returns the function's `proacl` with the grants that the client may see, or nil if there are none. Everybody who
    /// may send SQL can call the function.
    func accessList(ofFunction function: Relation) -> [String]? {
        let grant = Grant(.execute, on: function.id.rawValue)
        let owner: String = function.owner ?? Access.admin
        let seesAll: Bool = context.allows(.own(function.id))
        let grantees: [String] = policy.access.roleNames.filter { name in
            name != owner && name != Access.everybody && (seesAll || context.rights?.roles.contains(name) == true)
                && policy.access[role: name]?.grants.contains { $0.given(by: nil) == grant } == true
        }
        guard !grantees.isEmpty else { return nil }
        let grantor: String = SQLText.typed(title(ofRole: function.owner))
        return (["", grantor] + grantees.map { SQLText.typed($0) }).map { "\($0)=X/\(grantor)" }
    }

    func routine(_ oid: Int) -> CatalogueRoutine? { CatalogueRoutine[oid: oid] ?? ownRoutines.first { $0.oid == oid } }

    /// Returns the routine's row of `information_schema.routines`.
    func standardRow(_ routine: CatalogueRoutine) -> [any Cell] {
        let source: String? = routine.function.flatMap { context.allows(.steer($0.id)) ? $0.function?.source : nil }
        return [
            Self.database, routine.schema, "\(routine.name)_\(routine.oid)", Self.database, routine.schema,
            routine.name,
            "FUNCTION", routine.result?.title ?? "record", Self.database, "pg_catalog",
            routine.result?.name ?? "record",
            routine.function == nil ? "EXTERNAL" : "SQL", source, Datum.null, routine.language.uppercased(),
            routine.volatility == "i" ? "YES" : "NO", "INVOKER", Datum.null, Datum.null,
        ]
    }

    /// Returns the routine's rows of `information_schema.parameters`.
    func standardParameters(_ routine: CatalogueRoutine) -> [[any Cell]] {
        routine.arguments.enumerated().map { place, type in
            let own: FunctionHead.Parameter? = routine.function?.function?.parameters[place]
            return [
                Self.database, routine.schema, "\(routine.name)_\(routine.oid)", place + 1, "IN", own?.name,
                type?.title,
                Self.database, "pg_catalog", type?.name, own?.standard,
            ]
        }
    }

    /// Returns the function's definition, if the client has the rights that SHOW CREATE needs. It is nil for a function
    /// that is not written in SQL.
    func definition(of routine: CatalogueRoutine) -> String? {
        guard let function: Relation = routine.function, context.allows(.steer(function.id)) else { return nil }
        return "CREATE OR REPLACE"
            + SQLText.definition(function.statement, named: function.localName, in: function.schemaName).drop {
                !$0.isWhitespace
            } + "\n"
    }
}
