package import Dataflow
package import SQL

// Before a release (a deployed change of the pipeline's SQL) is switched to or rolled back, the user is shown its
// "effects", such as a dropped table, a renamed column, or a sink that writes everything again. This file lists the
// effects on relations and connections. Each has an id, such as `drop:orders`. A harmful effect is marked as blocked,
// and stops the release until the user accepts that id.

extension Release {
    /// Returns an effect for each new version that lacks results from deleted records. `catalog` must have both
    /// versions.
    package func lostHistory(in catalog: Catalog) -> [ReleaseEffect] {
        losses(in: catalog).map { name in
            let id: String = "history:\(name)"
            let loss: String = "it would lose the part of its result that came from the deleted records"
            let cause = "cannot be computed again in full, because older records of its tables were deleted"
            var effect = ReleaseEffect(id, "\"\(name)\" \(cause), so \(loss)", .blocked)
            switch terms?.accepted.contains(id) == true ? nil : catalog.startOffer(for: self, member: name) {
            case .possible(let ids, let notes):
                let offer: String =
                    "Accept \(ids.joined(separator: ",")) to keep its rows, and to apply the change only to later records."
                effect.text = (["\"\(name)\" \(cause).", offer] + notes + ["If you accept \(id) instead, \(loss)"])
                    .joined(separator: " ")
                effect.alternatives = ids
            case .impossible(let reason):
                effect.text +=
                    ". It cannot change from now on, because \(reason). To keep its rows, leave it as it is, and make the change in a new relation beside it"
            case nil: break
            }
            return effect
        }
    }
}

/// The effects of a switch or a rollback are derived from its own operations, so that the user is shown exactly what
/// will be done.
extension ReleaseExchange {
    private var toNew: Bool { release.state == .switched }

    /// Whether this is the first release of a pipeline, and its relations read nothing that was there before. What it
    /// sends or grants of these relations is then only what its own text says.
    package var beginsPipeline: Bool {
        release.formerFile == nil
            && release.members.allSatisfy { member in
                member.new?.id.flatMap { catalog[$0] }?.dependencies.allSatisfy(release.ids.contains) != false
            }
    }

    /// Each relation of the release, as it is before the change and after it.
    package var versions: [(member: Release.Member, from: Relation?, to: Relation?)] {
        release.members.map { member in
            let (gone, serving) = release.sides(of: member)
            return (member, gone.flatMap { before[named: $0.name] }, serving.flatMap { catalog[named: $0.name] })
        }
    }

    /// Returns the effects on relations and connections. `isSeen` says whether the client may know of a relation. Call
    /// this on a compiler's thread.
    package func effects(isSeen: (RelationID) -> Bool) -> [ReleaseEffect] {
        var effects: [ReleaseEffect] = []
        for (member, from, to) in versions {
            switch (from, to) {
            case (let from?, _) where member.change == .follows && !isSeen(from.id):
                effects.append(
                    ReleaseEffect(
                        "rebuild:(hidden)", "a relation that you may not see is rebuilt, because its input changes"))
            case (let from?, let to?):
                effects += changes(member.change, from, to) + changes(inPlace: member.options, from, to)
            case (let from?, nil): effects.append(drop(of: from))
            case (nil, let to?): effects.append(addition(of: to))
            case (nil, nil): break
            }
        }
        for case .connection(let name, let new?) in operations {
            let old: [String: String] = before.connections[name]?.options ?? [:]
            let options: String = Set(old.keys).union(new.options.keys).filter { old[$0] != new.options[$0] }.sorted()
                .joined(separator: ", ")
            effects.append(
                ReleaseEffect(
                    "connection:\(name)",
                    "connection \"\(name)\" gets other options (\(options)), which apply to everything that uses the connection",
                    toNew ? .blocked : .harmless))
        }
        if toNew { effects += release.lostHistory(in: catalog) }
        effects += before.endedUndos(by: before.releases[release.number] ?? release)
        for key in release.withdrawnPlugins ?? [] {
            guard let own = PluginSignature(key: key) else { continue }
            effects.append(
                ReleaseEffect(
                    "plugin:\(own.name)", "\(own.title) is withdrawn: queries and new views call its earlier version"))
        }
        for (alert, reason) in catalog.alerts(brokenSince: before) where isSeen(alert.id) {
            effects.append(ReleaseEffect("alert:\(alert.name)", "\(alert.title) would fail: \(reason)", .blocked))
        }
        let findings: [Release.Finding] = toNew ? release.terms?.findings ?? [] : []
        effects.removeAll { own in findings.contains { $0.id == own.id } }
        for finding in findings where !effects.contains(where: { $0.id == finding.id && $0.text == finding.text }) {
            effects.append(ReleaseEffect(finding.id, finding.text, .blocked))
        }
        return effects
            + droppedCopies.map { ReleaseEffect("drop:\($0)", "\"\($0)\" is dropped until its copy is applied again") }
    }

    /// Lists the tables that `new` reads, directly or indirectly, and that `old` does not. The text is empty if there
    /// are none.
    package func newTables(of new: Relation, after old: Relation) -> String {
        let known: [String?] = before.below(old).map(\.schema?.topic)
        return catalog.below(new).filter { $0.schema != nil && !known.contains($0.schema?.topic) }
            .map { "\"\($0.name)\"" }.joined(separator: ", ")
    }

    /// How the new version of a view shows more than the old one, through a change of its own or of what it reads. nil
    /// if it does not. Call it on a compiler's thread.
    ///
    /// - Parameter columns: those that the readers in question may select. nil for all.
    package func widening(of view: RelationID, in columns: Set<String>?) -> Widening? {
        let changed = Set(versions.filter { $0.member.change == .changed && $0.to?.schema == nil }.compactMap(\.to?.id))
        guard case (_, let old?, let new?)? = versions.first(where: { $0.to?.id == view }), old.schema == nil,
            new.schema == nil, ([new] + catalog.below(new)).contains(where: { changed.contains($0.id) })
        else { return nil }
        return ViewExposure.widening(from: old, in: before, to: new, in: catalog, columns: columns)
    }

    /// The effect on a table that goes back to the topic which `ADD PRIMARY KEY` has copied.
    private func lostWrites(of old: Relation, _ new: Relation) -> ReleaseEffect? {
        guard let topic: String = new.schema?.topic,
            old.schema?.amendments?.contains(where: { $0.kind == .copy && $0.topic == topic }) == true
        else { return nil }
        return ReleaseEffect(
            "drop:\(old.name)", "\(old.title) loses all that was written to it since it got its primary key", .blocked)
    }

    private func drop(of old: Relation) -> ReleaseEffect {
        var loss: String? = old.schema != nil && old.alert == nil ? "its rows go with it" : nil
        if old.kind == .sink {
            let readsAlert: Bool = before.below(old).contains { $0.alert != nil && catalog.entry($0.id) != nil }
            loss = "its target gets no more changes" + (readsAlert ? ", so its open firings are never resolved" : "")
        }
        return ReleaseEffect(
            "drop:\(old.name)", "\(old.title) is dropped" + (loss.map { ": \($0)" } ?? ""),
            loss == nil ? .harmless : .blocked)
    }

    private func addition(of new: Relation) -> ReleaseEffect {
        guard let target: String = catalog.target(of: new) else {
            return ReleaseEffect("add:\(new.name)", "\(new.title) is added")
        }
        if new.history != nil {
            return ReleaseEffect("add:\(new.name)", "\(new.title) goes on where it stopped, at \(target)")
        }
        guard !toNew || release.rolledBack != nil else {
            let isFirst: Bool = beginsPipeline && new.dependencies.allSatisfy(release.ids.contains)
            return ReleaseEffect(
                "sink:\(new.name)", "\(new.title) is added, and writes all rows to \(target)",
                isFirst ? .harmless : .blocked)
        }
        return ReleaseEffect(
            "sink:\(new.name)",
            "\(new.title) was dropped, so it writes all rows to \(target) again, and does not delete the rows that were deleted meanwhile; empty the target first",
            .blocked)
    }

    private func changes(_ change: Release.Member.Change, _ old: Relation, _ new: Relation) -> [ReleaseEffect] {
        var effects: [ReleaseEffect] = []
        let accepted: [String] = release.terms?.accepted ?? []
        // A pipeline's text cannot say whether a new name is meant as a rename, so its user must.
        let mustAsk: Bool = toNew && !release.isOfStatement
        func rename(_ subject: String, _ from: String, to: String, moving data: String?) {
            let id: String = "rename:\(from)=\(to)"
            guard let data, mustAsk, !accepted.contains(id) else {
                let text: String = "\(subject) is renamed to \"\(to)\"" + (data.map { ", which gets its \($0)" } ?? "")
                return effects.append(ReleaseEffect(id, text, data != nil && mustAsk ? .blocked : .harmless))
            }
            let question: String =
                "\(subject) would be renamed to \"\(to)\", which would get its \(data). "
                + "If \"\(to)\" is new and must not get them, apply with --accept drop:\(from) instead"
            effects.append(ReleaseEffect(id, question, .blocked))
        }
        if old.name != new.name { rename(old.title, old.name, to: new.name, moving: old.schema == nil ? nil : "rows") }
        guard change != .renamed else { return effects }
        let cause = change == .follows ? ", because its input changes" : ""
        effects.append(
            change == .changed
                ? ReleaseEffect("change:\(new.name)", "\(new.title) is changed")
                : ReleaseEffect("rebuild:\(new.name)", "\(new.title) is rebuilt\(cause)"))
        if toNew, let start: ReleaseEffect = new.startEffect(of: release) { effects.append(start) }
        if let target: String = catalog.target(of: new) {
            let more: [String] = new.columns.map(\.name).filter { name in !old.columns.contains { $0.name == name } }
            let tables: String = newTables(of: new, after: old)
            let what: String? =
                new.history == nil
                ? "all rows"
                : !tables.isEmpty ? "rows of \(tables)" : more.isEmpty ? nil : "also \(more.joined(separator: ", "))"
            if let what {
                effects.append(ReleaseEffect("sink:\(new.name)", "\(new.title) writes \(what) to \(target)", .blocked))
            }
        }
        guard case .table(let was) = old.kind else { return effects }
        guard let table: TableSchema = new.schema, table.topic == was.topic else {
            let text: String = "\(old.title) no longer shows its records"
            return effects + [lostWrites(of: old, new) ?? ReleaseEffect("drop:\(old.name)", text, .blocked)]
        }
        let names: [String: String] = old.columnNames(in: new)
        let successors: [String: ColumnSchema] = Dictionary(new.columns.map { ($0.name, $0) }) { first, _ in first }
        for name in old.columns.map(\.name) where names[name] != name {
            let subject: String = "column \"\(name)\" of \"\(new.name)\""
            let id: String = "drop:\(new.name).\(name)"
            if let successor: String = names[name] {
                rename(subject, "\(new.name).\(name)", to: successor, moving: "values")
            } else if mustAsk, !accepted.contains(id), release.terms?.followsSource != true,
                successors.count > names.count
            {
                let other: String = "If it is renamed, apply with --accept rename:\(new.name).\(name)=NEW_NAME instead"
                effects.append(ReleaseEffect(id, "\(subject) is dropped. \(other)", .blocked))
            } else {
                effects.append(ReleaseEffect(id, "\(subject) is dropped", .blocked))
            }
        }
        for column in old.columns where toNew {
            guard let successor: ColumnSchema = names[column.name].flatMap({ successors[$0] }),
                let how: String = successor.change(ofValuesOf: column)
            else { continue }
            effects.append(
                ReleaseEffect(
                    "values:\(new.name).\(successor.name)", "column \"\(successor.name)\" of \"\(new.name)\" \(how)",
                    .blocked))
        }
        return effects + shorterRetention(old, new)
    }

    private func changes(inPlace options: [OptionChange]?, _ old: Relation, _ new: Relation) -> [ReleaseEffect] {
        guard let names: String = options?.map(\.name).joined(separator: ", ") else { return [] }
        return [ReleaseEffect("change:\(new.name)", "\(new.title) changes in place: \(names)")]
            + shorterRetention(old, new)
    }

    private func shorterRetention(_ old: Relation, _ new: Relation) -> [ReleaseEffect] {
        guard let table: TableSchema = new.schema, table.retention ?? .max < old.schema?.retention ?? .max else {
            return []
        }
        let time: String = table.options[table.isArchived ? "archive_retention" : "retention"] ?? ""
        return [ReleaseEffect("retention:\(new.name)", "\(new.title) deletes its records after \(time)", .blocked)]
    }
}

extension ColumnSchema {
    /// Describes how the values of `old` change in this column. Returns nil if each value either stays the same or is
    /// refused.
    package func change(ofValuesOf old: ColumnSchema) -> String? {
        let isExact: Bool =
            type == old.type
            ? modifier == old.modifier || valueModifier == nil || type == .text
                || numeric?.scale ?? -1 >= old.numeric?.scale ?? .max
            : [.smallint, .integer, .bigint].contains(old.type)
                && [.smallint, .integer, .bigint, .numeric].contains(type)
        guard isExact else { return "is read as \(typeName), so its values may change" }
        return type != old.type || defaultValue == old.defaultValue
            ? nil : "has another default, which also applies to earlier records that lack the column"
    }
}

extension Relation {
    fileprivate var title: String { "\(kind.word) \"\(name)\"" }
}

extension Catalog {
    /// Returns all relations that a relation reads, directly or indirectly.
    fileprivate func below(_ relation: Relation) -> [Relation] {
        var seen: Set<RelationID> = []
        var open: [RelationID] = relation.dependencies
        while let id: RelationID = open.popLast() {
            if seen.insert(id).inserted { open += self[id]?.dependencies ?? [] }
        }
        return relations(among: seen)
    }

    /// Describes a sink's target, or returns nil for other relations. An address may hold a secret, so only its host is
    /// shown.
    fileprivate func target(of relation: Relation) -> String? {
        guard case .sink(let sink)? = state.node(relation.node)?.kind, sink.connector != "blackhole" else { return nil }
        let host: Substring? = sink.options["url"]?.split(separator: "/").dropFirst().first?.prefix { $0 != "?" }.split(
            separator: "@"
        ).last
        let places: [String] = ["connection", "path", "folder", "topic", "table", "index"].compactMap {
            sink.options[$0]
        }
        return ([sink.connector] + (host.map { [String($0)] } ?? []) + places).joined(separator: " ")
    }
}
