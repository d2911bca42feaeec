internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// Before a user's SQL file is deployed (a "release"), this file compares it with the "other sides": the external tables
// that its sources read and its sinks write. A mismatch, such as a missing column, is added to the effects that the
// user is shown and must accept, so that it surfaces before a connector fails on it. A source whose statement names no
// columns is updated to fit its external table.

extension Releaser {
    /// A running source, and how the schema in its external system differs from it.
    private struct Source {
        let table: Relation
        /// The index of the source's statement in the draft.
        let place: Int
        let findings: Findings
        /// Whether the file names no columns for the source, so that the external system decides them.
        let isOpen: Bool
    }

    /// Compares the draft's sources and sinks with their external systems, and returns the draft with the differences
    /// added to its effects. Sources that name no columns get the columns that they need.
    func comparedWithOtherSides(_ given: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> ReleaseDraft {
        guard given.terms != nil, given.copySchema == nil else { return given }
        var draftProbe = try await DraftProbe(self, given, catalog)
        var sources: [Source] = []
        for (place, own) in given.created.enumerated() {
            guard let table: Relation = catalog[named: own.name],
                let findings: Findings = try await draftProbe.compare(table)
            else { continue }
            let isOpen: Bool = given.lackingColumns[place] != nil && given.statements[place].text == table.statement
            sources.append(Source(table: table, place: place, findings: findings, isOpen: isOpen))
        }
        var (draft, plan): (ReleaseDraft, ReleasePlan) = try await following(sources, given, catalog)
        var findings: [Release.Finding] = []
        for source in sources { findings += judge(source, in: plan.after, draftProbe.rights, notes: &draft.notes) }
        let changed: [Relation] = plan.versions.map(\.new.relation)
        let names: Set<String> = Set(draft.created.map(\.name) + changed.map(\.name))
        for sink in plan.after.entries where sink.kind == .sink && names.contains(sink.name) {
            findings += try await draftProbe.schemaMismatches(of: sink, in: plan.after).map {
                Release.Finding("target:\(sink.name)", "sink \"\(sink.name)\" would stop: \($0)")
            }
        }
        for relation in plan.after.entries where names.contains(relation.name) {
            guard let reason: String = try await draftProbe.obstacle(toNew: relation, in: plan.after) else { continue }
            let id: String = "\(relation.kind == .sink ? "target" : "source"):\(relation.name)"
            findings.append(Release.Finding(id, "\"\(relation.name)\" would not run: \(reason)"))
        }
        draft.notes += draftProbe.notes
        findings += draftProbe.findings
        draft.terms?.findings = findings.isEmpty ? nil : findings
        return draft
    }

    /// Returns the first of three drafts that compiles: the one with the changed columns, the one with the new columns
    /// too, or the given one.
    private func following(_ sources: [Source], _ given: ReleaseDraft, _ catalog: Catalog) async throws(SessionError)
        -> (ReleaseDraft, ReleasePlan)
    {
        var plain: ReleaseDraft = given
        for source in sources {
            plain.refill(source.findings.changes, of: source.table, services.connectors.descriptions)
            // A database reports its renames. So a new column in the place of a dropped one is not a rename.
            guard source.table.schema.map(services.connectors.tellsChanges) == true,
                source.findings.changes.contains(where: { $0.kind == .added })
            else { continue }
            plain.droppedColumns[source.table.id] = source.findings.changes.filter { $0.kind == .dropped }.map(
                \.column.name)
        }
        var failure: SessionError?
        for adds in [false, true] where sources.contains(where: { $0.isOpen && !$0.findings.changes.isEmpty }) {
            var draft: ReleaseDraft = plain
            for source in sources where source.isOpen {
                let changes: [SchemaChange] = source.findings.changes.filter { adds || $0.kind != .added }
                guard !changes.isEmpty else { continue }
                draft.statements[source.place].text = source.table.statement(following: changes)
                draft.droppedColumns[source.table.id] = changes.filter { $0.kind == .dropped }.map(\.column.name)
            }
            do { return (draft, try await compile(draft, catalog)) } catch {
                guard error.isFinal else { throw error }
                failure = error
            }
        }
        if let failure {
            plain.notes.append("the sources keep their columns, because with the new ones: \(failure.message)")
        }
        do { return (plain, try await compile(plain, catalog)) } catch { throw failure ?? error }
    }

    private func judge(_ source: Source, in after: Catalog, _ rights: Rights?, notes: inout [String]) -> [Release
        .Finding]
    {
        guard let new: Relation = after[named: source.table.name], let table: TableSchema = new.schema,
            ["table", "folder", "path"].allSatisfy({ table.options[$0] == source.table.schema?.options[$0] })
        else { return [] }
        var findings: [Release.Finding] = []
        let isMirrored: Bool = Family(of: table.options) != nil
        let views: [Relation] = after.state.readers(of: new.id).compactMap { after.entry($0) }.filter {
            $0.kind != .sink
        }
        for reason in source.findings.missing {
            let text: String =
                "source \"\(new.name)\" cannot be read: \(reason)"
                + (isMirrored ? ". To drop it, name its table after EXCEPT" : "")
            // One unreadable table does not hold up a `CREATE SOURCES`, unless a view reads it.
            if isMirrored, views.isEmpty {
                notes.append(text)
            } else {
                findings.append(Release.Finding("source:\(new.name)", text))
            }
        }
        let known: Set<String> = Set(
            (source.findings.columns?.columns ?? new.columns).map { $0.name.lowercased() }
                + source.table.columnNames(in: new).values.map { $0.lowercased() })
        findings += table.received.columns.filter { !known.contains($0.name.lowercased()) }.map {
            Release.Finding(
                "source:\(new.name).\($0.name)", "\(table.otherSide) has no column \"\($0.name)\"")
        }
        for change in source.findings.changes where new.lacks(change) {
            let text: String = "\(table.otherSide) \(change.text)"
            let types: [ColumnSchema?] = [source.table, new].map { $0.columns.first { $0.name == change.column.name } }
            if let own: ColumnSchema = types[1], own.typeName != types[0]?.typeName, change.kind != .replaced,
                change.column.isWider(than: own)
            {
                // The user has chosen a narrower type of the new kind.
                var finding = Release.Finding(change, of: new)
                finding.text = "\(text), and \"\(new.name)\" reads it as \(own.typeName)"
                findings.append(finding)
                continue
            }
            guard change.kind != .added, change.kind != .relabeled, change.kind != .widened || change.stopsTable else {
                if change.kind == .widened || source.isOpen {
                    notes.append("\(text), which source \"\(new.name)\" has not followed")
                }
                continue
            }
            var finding = Release.Finding(change, of: new)
            let users: [RelationID] = after.users(of: change.column.name, in: new)
            if change.kind != .replaced {
                let names: [String] = users.filter { rights?.allows(.see($0), in: after) != false }.map(after.name)
                finding.id = "source:\(new.name).\(change.column.name)"
                finding.text =
                    text
                    + (users.isEmpty
                        ? "" : ". That breaks \(names.isEmpty ? "others' views" : names.joined(separator: ", "))")
                    + (source.isOpen ? "" : ". Change the source's columns to fit")
            }
            findings.append(finding)
        }
        return findings
    }
}

extension Release.Finding {
    /// Makes the finding for a schema change. A release that accepts this finding lets the source go on.
    init(_ change: SchemaChange, of table: Relation) {
        self.init(
            "\(change.kind == .dropped ? "drop" : "values"):\(table.name).\(change.column.name)",
            "\(table.schema?.otherSide ?? "") \(change.text)")
        token = change.token
        source = token == nil ? nil : table.name
    }
}

extension TableSchema {
    /// The name that messages use for the external table or topic that this source reads.
    var otherSide: String {
        if let place: String = options["table"] ?? options["folder"] ?? options["path"] { return place }
        return options["format"] == nil ? name : "the schema of \(topic)"
    }
}

extension Relation {
    /// Returns the changes with the column names that this table has now. A source goes on reading a renamed column
    /// under its former name for as long as the rename can be rolled back.
    func named(_ changes: [SchemaChange]) -> [SchemaChange] {
        changes.map { change in
            guard change.kind != .added, !columns.contains(where: { $0.name == change.column.name }) else {
                return change
            }
            var own: SchemaChange = change
            own.column.name = schema?.lineage?.renamed[change.column.name] ?? change.column.name
            return own
        }
    }
}
