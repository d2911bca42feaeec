internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// `CREATE SOURCES` and `CREATE SINKS` mirror all tables that match a pattern, and the sources or sinks that come from
// one such statement are called a family. This file expands these statements into one `CREATE SOURCE` or `CREATE SINK`
// for each table, and leaves out the tables that cannot be read. It serves both a `CREATE SOURCES` that a client runs
// directly, and a release (a deployment of SQL text, parsed into a "draft") that contains such statements.

extension Releaser {
    /// Returns the statements for the tables of a family that have no source in its schema, and can have one. `notes`
    /// gets the reasons why other tables cannot.
    func newTables(of statement: CreateSources, _ catalog: Catalog, besides written: Set<String>, notes: inout [String])
        async throws(SessionError) -> (new: [String], listed: [ListedTable])
    {
        let family: Family = statement.family
        let connectors: ConnectorRegistry = services.connectors
        var draft: TableSchema = try await statement.draft(catalog, connectors.descriptions)
        try await backend.caller.require(
            backend.caller.reach(draft.connector, draft.options), try await backend.caller.rights(), in: catalog,
            for: "create sources")
        let listed: [ListedTable]
        do throws(ConnectorError) {
            listed = try await connectors.tables(like: family.patterns, except: family.except, for: draft)
        } catch {
            throw SessionError(.execution, .invalidTableDefinition, "no sources were created: \(error.message)")
        }
        let open: [ListedTable] = family.unread(listed, in: family.schema, catalog).filter {
            !written.contains(Namespace.fullName($0.name, in: family.schema)) && !catalog.writes($0, like: draft)
        }
        var new: [String] = []
        var names: Set<String> = []
        var due: ContinuousClock.Instant = .now + .seconds(2)
        for (place, table) in open.enumerated() {
            draft.options["table"] = table.spellings[0]
            var problem: String?
            do { problem = try await connectors.missing(for: draft).first } catch { problem = error.message }
            if catalog[named: Namespace.fullName(table.name, in: family.schema)] != nil
                || names.contains(table.name)
            {
                problem = "relation \"\(table.name)\" already exists"
            }
            if problem == nil {
                do {
                    new.append(try await checked(source: try family.source(for: table, in: family.schema), catalog))
                    names.insert(table.name)
                } catch { problem = (error as? SessionError)?.message ?? (error as? SQLError)?.message ?? "\(error)" }
            }
            if let problem { notes.append("\(table.spellings[0]) is left out: \(problem)") }
            guard !Task.isCancelled else { throw .cancelled }
            guard .now >= due else { continue }
            backend.connection?.ask(.notice("\(place + 1) of \(open.count) tables are checked"))
            due = .now + .seconds(5)
        }
        return (new, listed)
    }

    /// Returns the source's statement with its columns filled in. Throws if it does not compile.
    private func checked(source text: String, _ catalog: Catalog) async throws -> String {
        let session: SQLSession = backend.sessions.open(SessionSettings(), for: backend.caller.client)
        let whole: ParsedStatement = try await session.withColumns(try SQLCompiler.parse(text)[0], catalog)
        let connectors: [ConnectorDescription] = services.connectors.descriptions
        _ = try await SQLCompiler.inBackground(bytes: whole.text.utf8.count) { () throws(SQLError) in
            try SQLCompiler.bind(whole, catalog: catalog, connectors: connectors)
        }
        return whole.text
    }

    /// Adds the members of the draft's `CREATE SOURCES` and `CREATE SINKS` statements to the draft. A source stays in
    /// its family even if its table is gone or its database does not answer, so that neither drops any rows.
    func addFamilies(to draft: inout ReleaseDraft, _ catalog: Catalog) async throws(SessionError) {
        let families: [any CustomStatement] = Swift.exchange(&draft.families, with: [])
        for case let statement as CreateSources in families {
            let family: Family = statement.family
            let written = Set(draft.created.map(\.name))
            var members: [(table: ListedTable, isSame: Bool)] = catalog.entries(with: .connector).compactMap { source in
                guard source.schemaName == family.schema, !written.contains(source.name),
                    let options = source.schema?.options,
                    let own = Family(of: options), let table: String = options["table"],
                    own.options[Connection.option] == family.options[Connection.option]
                else { return nil }
                return (ListedTable(name: source.localName, spellings: [table]), own == family)
            }
            var new: [String] = []
            do throws(SessionError) {
                let found = try await newTables(of: statement, catalog, besides: written, notes: &draft.notes)
                members.removeAll { own in
                    !own.isSame && !found.listed.contains { $0.spellings.contains(own.table.spellings[0]) }
                }
                if draft.copySchema == nil { new = found.new }
            } catch {
                guard error.code == .invalidTableDefinition, !members.isEmpty, members.allSatisfy(\.isSame) else {
                    throw error
                }
                draft.notes.append(error.message)
            }
            do {
                try draft.add(sources: try members.map { try family.source(for: $0.table, in: family.schema) } + new)
            } catch {
                throw (error as? SQLError).map { SessionError($0) } ?? SessionError(any: error)
            }
        }
        for case let statement as CreateSinks in families {
            do throws(SQLError) { try await SQLCompiler.binding(statement.check) } catch { throw SessionError(error) }
            let family: Family = statement.family
            let created: [(name: String, kind: DefinitionKind?)] = draft.created
            let start: String = Namespace.fullName("", in: family.schema)
            for (name, kind) in created where [.table, .materializedView].contains(kind) && name.hasPrefix(start) {
                let input = String(name.dropFirst(start.count))
                guard !input.contains(".") || catalog[named: name]?.schemaName == family.schema, family.takes(input),
                    !created.contains(where: { $0.name == start + family.sinkName(for: input) })
                else { continue }
                do {
                    draft.statements.append(ReleaseDraft.Statement(try family.sink(for: input, in: family.schema)))
                } catch {
                    throw SessionError(any: error)
                }
            }
        }
    }
}

extension Catalog {
    /// Whether a sink writes this table. A source for such a table could get a sink in turn, without end. The servers
    /// are not compared, because one server can have many names.
    func writes(_ table: ListedTable, like source: TableSchema) -> Bool {
        func plain(_ name: String) -> String { name.filter { $0 != "\"" && $0 != "`" } }
        return ordered.contains { relation in
            guard let sink = SinkDefinition(relation, state), sink.connector == source.connector,
                sink.options["database"] == source.options["database"] || source.connector == "mysql"
            else { return false }
            return sink.options["table"].map(plain).map(table.spellings.map(plain).contains) == true
        }
    }
}
