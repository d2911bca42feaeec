internal import Releases
internal import SQL
internal import Commands
internal import Coordination
internal import Dataflow
internal import Log
internal import Session

// Formats a node's answers to `dataprism release` as lines for a terminal. A *release* deploys changed SQL to a running
// pipeline, by building the new views beside the old ones and then switching. There is one extension for each answer:
// the plan with its estimated cost, the side effects that the user must accept, the differences between the old and the
// new rows, the outcome of a step, and the list of releases.

private func size(_ bytes: Int) -> String { bytes < 10 << 20 ? "\(bytes >> 10) kB" : "\(bytes >> 20) MB" }
private func length(_ seconds: Double) -> String { seconds < 1 ? "< 1 s" : Display.age(Int64(min(seconds, 1e9) * 1e6)) }
private func moment(_ time: Int64?) -> String { time.map { TextFormat.string(.timestamp($0 - $0 % 1_000_000)) } ?? "" }
private func percent(_ share: Double) -> String {
    share > 0 && share < 0.01 ? "< 1 %" : "\(Int((share * 100).rounded())) %"
}

extension ReleaseForecast {
    var lines: [String] {
        let cells: [[String]] = relations.map { line in
            let isBuilt: Bool =
                !["dropped", "renamed", "in place"].contains(line.change) && !["sink", "view"].contains(line.kind)
            let cause: String =
                line.formerName.map { " (was \($0))" }
                ?? (line.change == "follows" ? " " + line.reads.joined(separator: ", ") : "")
            let all: Int = line.operatorsKept + line.operatorsBuilt
            let kept: String =
                line.operatorsKept == 0 ? "none" : "\(line.operatorsKept) of \(all) operators, \(size(line.bytesKept))"
            return [line.name, line.kind, line.change + cause]
                + (isBuilt
                    ? [
                        kept, Display.count(line.records), line.seconds.map(length) ?? "unknown",
                        line.bytes.map(size) ?? "unknown",
                    ]
                    : [["renamed", "in place"].contains(line.change) ? "all" : "", "", "", ""])
        }
        var lines: [String] = [others.isEmpty && effects?.isEmpty != false ? "nothing changes" : "no relation changes"]
        if !cells.isEmpty {
            lines = TableText.lines(
                ["relation", "kind", "change", "state kept", "records to read", "time", "memory"], cells,
                isNumber: [false, false, false, false, true, true, true])
            lines.append(
                "\nin all, as far as known: \(length(seconds)) to build, and \(size(bytes)) of memory beside the old version"
            )
        }
        for line in relations {
            if let trial: Trial = line.trial {
                let before: String = trial.refusedBefore.map { "; the old version refuses \(Display.count($0))" } ?? ""
                lines.append(
                    "\"\(line.name)\" would refuse \(Display.count(trial.refused)) of the newest \(Display.count(trial.read)) records\(before)"
                )
                lines += trial.reasons.map { "  " + TableText.printable($0) }
            }
            guard let time: String = line.missingBefore else { continue }
            lines.append(
                "history is missing: \"\(line.name)\" would lose the rows that came from the records up to \(time), because those records were deleted"
            )
        }
        if !leftAlone.isEmpty { lines.append("left alone: \(Alike.list(leftAlone, limit: 20))") }
        return lines + others.map { "also: \($0)" } + rules.map { "rule: \($0)" }
            + Alike.folded(notes).map { "note: \($0)" }
            + (effects?.lines ?? [])
    }
}

extension [ReleaseEffect] {
    fileprivate var lines: [String] {
        guard !isEmpty else { return [] }
        let width: Int = Swift.min(map(\.id.count).max() ?? 0, 32)
        // Only harmless effects are folded, because a user accepts the others by their ids. Each dropped relation
        // keeps its line, so that nobody drops one without having seen its name.
        let foldable: [String] = map { $0.verdict == .harmless && !$0.id.hasPrefix("drop:") ? $0.text : "" }
        let endings: [String?] = Alike.endings(of: foldable)
        var lines: [String] =
            ["", "effects:"]
            + zip(self, endings).compactMap { (effect: ReleaseEffect, ending: String?) -> String? in
                guard let ending else { return nil }
                let mark: String =
                    [.blocked: "BLOCKED ", .accepted: "accepted"][effect.verdict] ?? "        "
                let gap = String(repeating: " ", count: Swift.max(width - effect.id.count, 0))
                return TableText.printable("  \(mark)  \(effect.id)\(gap)  \(effect.text)\(ending)")
            }
        if let consentHint { lines.append("hint: \(consentHint)") }
        return lines
    }
}

extension ReleaseDiff {
    var lines: [String] {
        var lines: [String] = [epoch.map { "release \(release), at epoch \($0)" } ?? "release \(release)"]
        for relation in relations { lines += [""] + relation.lines }
        let rules: [Verdict] = rules.filter { rule in effects?.contains { $0.text == rule.finding } != true }
        if !rules.isEmpty { lines.append("") }
        for rule in rules { lines.append("\(rule.holds ? "holds " : "BROKEN")  \(rule.rule): \(rule.finding)") }
        return lines + (effects?.lines ?? [])
    }
}

extension ReleaseDiff.Relation {
    fileprivate var lines: [String] {
        let shape: [String] = [("added", columnsAdded), ("dropped", columnsDropped), ("retyped", columnsRetyped)]
            .compactMap {
                $1.isEmpty ? nil : "  columns \($0): \($1.joined(separator: ", "))"
            }
        if let notCompared { return ["\(name): not compared, because \(notCompared)"] + shape }
        guard differing > 0 else { return ["\(name): the same \(Display.count(rowsOld)) rows"] + shape }
        var lines: [String] =
            [
                "\(name): \(Display.count(onlyOld)) of \(Display.count(rowsOld)) rows only in the old, \(Display.count(onlyNew)) of \(Display.count(rowsNew)) only in the new"
            ] + shape
        if changed > 0 {
            let list: [String] = columns.compactMap { name in
                changedColumns[name].map { "\(name) (\(Display.count($0)))" }
            }
            lines.append(
                "  \(Display.count(changed)) of them have the same key in both versions, and differ in: \(list.joined(separator: ", "))"
            )
        }
        lines += slices.map {
            "  the differences gather where \(TableText.printable($0.condition)): \(percent($0.shareOfDifferences)) of the differences, \(percent($0.shareOfRows)) of all rows"
        }
        var cells: [[String]] = []
        for sample in samples {
            for (mark, row) in [("-", sample.old), ("+", sample.new)] {
                guard let row else { continue }
                cells.append([mark + (sample.count > 1 ? String(sample.count) : "")] + row.map { $0 ?? TableText.null })
            }
        }
        guard !cells.isEmpty else { return lines }
        return lines
            + TableText.lines([""] + columns, cells, isNumber: [false] + columns.map { _ in false }).map { "  " + $0 }
    }
}

extension ReleaseOutcome {
    var lines: [String] {
        var lines: [String] = (diff.map { $0.lines + [""] } ?? []) + [message]
        if ["staged", "building", "switched"].contains(result) { lines += release?.changes.map { "  " + $0 } ?? [] }
        if let time: Int64 = release?.keptUntil { lines.append("the other version is kept until \(moment(time)) UTC") }
        if isBlocked, let diff, diff.effects?.consentHint == nil {
            lines.append("hint: fix it and apply again. If the change is right: dataprism release switch --force")
        }
        return lines + Alike.folded(notes).map { "note: \($0)" } + (effects?.lines ?? [])
    }
}

extension [ReleaseLine] {
    var lines: [String] {
        guard !isEmpty else { return ["there are no releases"] }
        let cells: [[String]] = map { line in
            let isBack: Bool = line.state == "rolled back"
            let more: String = line.changes.count > 3 ? ", and \(line.changes.count - 3) more" : ""
            let progress: String? = line.progress.map {
                " " + percent(Double($0.done) / Double(Swift.max($0.total, 1)))
            }
            return [
                String(line.number), line.state + (progress ?? ""), line.source,
                (isBack ? line.rolledBackBy : line.switchedBy) ?? line.stagedBy,
                moment((isBack ? line.rolledBackAt : line.switchedAt) ?? line.stagedAt), moment(line.keptUntil),
                line.changes.prefix(3).joined(separator: ", ") + more,
            ]
        }
        return TableText.lines(
            ["release", "state", "source", "by", "at (UTC)", "kept until", "changes"], cells,
            isNumber: [true, false, false, false, false, false, false])
    }
}
