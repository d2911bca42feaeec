internal import Coordination
internal import Dataflow
package import SQL
package import Session
internal import Synchronization

// The SQL statements with which a user deploys a change of the pipeline's SQL, which is called a release. `PLAN
// RELEASE` is a dry run, `STAGE` builds the new versions of relations beside the running ones, `DIFF` compares their
// rows, and `SWITCH` puts them into service; `APPLY` stages and switches in one go. `ROLLBACK` goes back, `DISCARD` and
// `FINISH` drop the versions that do not serve, and `SHOW RELEASES` lists the releases.
//
// Each statement only parses its arguments, calls `Releaser`, and formats the result as rows. The file also has their
// options, which the HTTP routes and the command line share.

/// The options of a release's steps, as statements, routes and commands give them.
package struct ReleaseOptions: Sendable {
    /// The name of the pipeline file.
    package var file: String?
    /// See ``PipelineName/folder``.
    package var folder: String?
    /// The ids of the effects that the user accepts. See ``Release/Terms``.
    package var accepted: [String] = []
    /// The ids of the effects that a project's settings accept. See ``ReleaseDraft/acceptedOnce``.
    package var acceptedOnce: [String] = []
    /// Scripts for 0.6.0 set this. It has no effect, because every harmful effect needs consent.
    private var consent: Bool = false
    package var allGrants: Bool = false
    /// The schema of a developer's copy. See ``ReleaseDraft/copySchema``.
    package var schema: String?
    package var keep: Int64 = Releaser.standardKeep
    /// Whether the gate's rules do not count, and a file may take relations from other projects.
    package var force: Bool = false
    package var replace: Bool = false
    package var gate: Bool = true
    package var wait: Bool = true
    package var measure: Bool = true
    package var samples: Int = ReleaseDiff.standardSamples
    var origin = Release.Origin()
    var former = PreviousDefinitions()

    /// The options that all steps which take a text have.
    package static let ofText: [String] = ["file", "consent", "accept", "accept_once", "all_grants", "schema"]

    package init() {}

    /// Sets an option by its name. Returns an error message if the value is invalid, and otherwise nil.
    package mutating func set(_ name: String, to value: String) -> String? {
        let flags: [String: WritableKeyPath<ReleaseOptions, Bool>] = [
            "force": \.force, "replace": \.replace, "gate": \.gate, "wait": \.wait, "measure": \.measure,
            "consent": \.consent, "all_grants": \.allGrants,
        ]
        let invalid: String = "invalid value for option \"\(name)\": \"\(value.prefix(40))\"; it is "
        if let path: WritableKeyPath<ReleaseOptions, Bool> = flags[name] {
            guard let flag: Bool = ["true": true, "on": true, "false": false, "off": false][value.lowercased()] else {
                return invalid + "true or false"
            }
            self[keyPath: path] = flag
        } else if Self.ofHistory.contains(name) {
            return set(ofHistory: name, to: value).map { invalid + $0 }
        } else if name == "keep" {
            guard let length: Int64 = value == "0" ? 0 : OptionType.microseconds(value), (0..<1 << 55).contains(length)
            else {
                return invalid + "a length of time, such as '2 hours'"
            }
            keep = length
        } else if name == "accept" || name == "accept_once" {
            guard let ids: [String] = SessionSettings.effects(in: value) else {
                return invalid + "a list of effects, such as drop:orders.email"
            }
            if name == "accept" { accepted = ids } else { acceptedOnce = ids }
        } else if name == "samples" {
            guard let count: Int = Int(value), (0...ReleaseDiff.samplesMax).contains(count) else {
                return invalid + "a number from 0 to \(ReleaseDiff.samplesMax)"
            }
            samples = count
        } else {
            guard (1...200).contains(value.utf8.count) else { return invalid + "a name of 1 to 200 bytes" }
            if name == "schema" { schema = value } else { file = value }
        }
        return nil
    }

    package func draft(_ text: String, for releaser: Releaser) throws(SessionError) -> ReleaseDraft {
        do throws(SQLError) {
            var draft: ReleaseDraft = try ReleaseDraft(
                text: text, file: file.map { PipelineName($0, folder: folder) },
                own: releaser.backend.sessions.features.statements)
            draft.keep = keep
            draft.takesOver = force
            setTerms(of: &draft)
            return draft
        } catch { throw SessionError(error) }
    }

    package func setTerms(of draft: inout ReleaseDraft) {
        draft.terms?.accepted = accepted
        draft.acceptedOnce = acceptedOnce
        draft.terms?.hasAllRights = allGrants
        draft.copySchema = schema
        draft.terms?.origin = origin == Release.Origin() ? nil : origin
    }
}

/// The arguments that all release statements share:
/// `VERB RELEASE ['statements' | number] [WITH (option = value, …)]`.
private struct ReleaseCall: Sendable {
    var text: String = ""
    var number: Int?
    var options: ReleaseOptions = ReleaseOptions()

    init(_ parser: inout StatementParser, takesText: Bool, _ known: [String] = []) throws(Failure) {
        if takesText {
            text = try parser.string()
        } else if !parser.isAtEnd, !parser.sees("WITH") {
            number = Int(try parser.integer(in: 1...Int64(Int32.max)))
        }
        for option in !known.isEmpty && parser.take("WITH") ? try parser.options() : [] {
            guard known.contains(option.name) else {
                throw Failure(
                    .invalidParameterValue, "unknown option \"\(option.name)\"", at: option.location,
                    hint: "The options are \(known.joined(separator: ", ")).")
            }
            guard let problem: String = options.set(option.name, to: option.value) else { continue }
            throw Failure(.invalidParameterValue, problem, at: option.location)
        }
    }

    /// Makes the action of a release's step. The step itself checks the rights on what it touches, and writes its
    /// changes to the audit log.
    func action<Item>(
        _ name: String, isReadOnly: Bool = false, _ fields: [Field<Item>],
        _ step: @escaping @Sendable (Releaser, ReleaseOptions) async throws -> (items: [Item], notes: [String])
    ) -> BoundStatement {
        let setting = AcceptSetting()
        var action: Action = Action(name: name, needs: [.logIn], isReadOnly: isReadOnly) { [text] context in
            do {
                var own: ReleaseOptions = options
                own.accepted += setting.ids.withLock { $0 }
                let (items, notes): ([Item], [String]) = try await step(context.releaser.agreeing(to: own), own)
                let rows: Rows = Rows(
                    fields.map(\.column), items.map { item in fields.map { $0.value(item) ?? .null } })
                return StatementResult(
                    .rows(rows, of: .show), notice: notes.isEmpty ? nil : notes.joined(separator: "; "))
            } catch var error as SessionError {
                // The error's position refers to the quoted text, not to the statement. So report it as a line number.
                if let position: Int = error.position.take() {
                    error.message =
                        "line \(text.unicodeScalars.prefix(position).count { $0 == "\n" } + 1): \(error.message)"
                }
                throw error
            }
        }
        (action.auditsItself, action.columns) = (true, fields.map(\.column))
        action.onSession = { session in
            let ids: [String] = session.settings.acceptedEffects
            setting.ids.withLock { $0 = ids }
        }
        return .action(action)
    }

    /// Hands the session's `SET accept` to the action.
    private final class AcceptSetting: Sendable {
        let ids: Mutex<[String]> = Mutex([])
    }

    func step(_ name: String, _ step: @escaping @Sendable (Releaser, ReleaseOptions) async throws -> ReleaseOutcome)
        -> BoundStatement
    {
        let fields: [Field<ReleaseOutcome>] = [
            .count("release") { $0.release?.number }, .text("result") { $0.result },
            .texts("changes") { $0.release?.changes ?? [] },
        ]
        return action(name, fields) { releaser, options in
            let outcome: ReleaseOutcome = try await step(releaser, options)
            guard !outcome.isBlocked || outcome.diff == nil else {
                throw SessionError(
                    .execution, .checkViolation, outcome.message,
                    hint: outcome.diff?.effects?.consentHint
                        ?? "DIFF RELEASE shows the rows. Fix the file, and release it again.")
            }
            return ([outcome], outcome.notes)
        }
    }
}

struct PlanRelease: RowStatement {
    static let form: String = "PLAN RELEASE 'statements' [WITH (file = 'name')]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) {
        call = try ReleaseCall(&parser, takesText: true, ReleaseOptions.ofText)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let fields: [Field<ReleaseForecast.Line>] = [
            .text("name") { $0.name }, .text("kind") { $0.kind }, .text("change") { $0.change },
            .text("former_name") { $0.formerName }, .texts("reads") { $0.reads },
            .count("operators_kept") { $0.operatorsKept }, .count("operators_built") { $0.operatorsBuilt },
            .number("records") { $0.records }, .real("seconds") { $0.seconds }, .count("bytes") { $0.bytes },
            .number("records_tried") { $0.trial?.read }, .number("records_refused") { $0.trial?.refused },
            .text("missing_before") { $0.missingBefore },
        ]
        return call.action("PLAN RELEASE", isReadOnly: true, fields) { releaser, options in
            let forecast: ReleaseForecast = try await releaser.plan(try options.draft(call.text, for: releaser))
            return (
                forecast.relations,
                forecast.others + forecast.notes
                    + (forecast.effects ?? []).filter { $0.verdict != .harmless }.map { "\($0.text) (\($0.id))" }
            )
        }
    }
}

struct StageRelease: RowStatement {
    static let form: String = "STAGE RELEASE 'statements' [WITH (file = 'name', keep = '1 hour', message = '…')]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) {
        call = try ReleaseCall(
            &parser, takesText: true, ReleaseOptions.ofText + ["keep", "replace", "wait", "message", "commit"])
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.step("STAGE RELEASE") { releaser, options in
            try await releaser.stage(
                try options.draft(call.text, for: releaser), replacing: options.replace, waits: options.wait)
        }
    }
}

struct ApplyRelease: RowStatement {
    static let form: String = "APPLY RELEASE 'statements' [WITH (file = 'name', keep = '1 hour', message = '…')]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) {
        call = try ReleaseCall(
            &parser, takesText: true, ReleaseOptions.ofText + ["keep", "replace", "force", "gate", "message", "commit"])
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.step("APPLY RELEASE") { releaser, options in
            try await releaser.apply(
                try options.draft(call.text, for: releaser), replacing: options.replace, asksGate: options.gate)
        }
    }
}

struct DiffRelease: RowStatement {
    static let form: String = "DIFF RELEASE [number] [WITH (samples = 10)]"
    private let call: ReleaseCall

    private struct Line {
        var relation: String?
        let finding: String
        var count: Int64?
        var detail: String?
    }

    init(_ parser: inout StatementParser) throws(Failure) {
        call = try ReleaseCall(&parser, takesText: false, ["samples"])
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let fields: [Field<Line>] = [
            .text("relation") { $0.relation }, .text("finding") { $0.finding }, .number("rows") { $0.count },
            .text("detail") { $0.detail },
        ]
        return call.action("DIFF RELEASE", fields) { releaser, options in
            let diff: ReleaseDiff = try await releaser.diff(call.number, samples: options.samples)
            let rules: [Line] = diff.rules.map {
                Line(finding: $0.holds ? "rule holds" : "rule is broken", detail: "\($0.rule): \($0.finding)")
            }
            return (diff.relations.flatMap(Self.lines) + rules, [])
        }
    }

    private static func lines(_ found: ReleaseDiff.Relation) -> [Line] {
        func line(_ finding: String, _ count: Int64? = nil, _ detail: String? = nil) -> Line {
            Line(relation: found.name, finding: finding, count: count, detail: detail)
        }
        func row(_ values: [String?]?) -> String? {
            values.map { "(\($0.map { $0 ?? "NULL" }.joined(separator: ", ")))" }
        }
        var lines: [Line] = found.columnsAdded.map { line("column added", nil, $0) }
        lines += found.columnsDropped.map { line("column dropped", nil, $0) }
        lines += found.columnsRetyped.map { line("column retyped", nil, $0) }
        if let reason: String = found.notCompared { return lines + [line("not compared", nil, reason)] }
        lines += [line("rows in old", found.rowsOld), line("rows in new", found.rowsNew)]
        lines += [line("only in old", found.onlyOld), line("only in new", found.onlyNew)]
        lines += found.changedColumns.sorted { $0.key < $1.key }.map { line("column changed", $0.value, $0.key) }
        lines += found.slices.map { line("slice", nil, $0.condition) }
        return lines
            + found.samples.map { sample in
                let kind: String = sample.new == nil ? "old row" : sample.old == nil ? "new row" : "changed row"
                return line(
                    kind, sample.count, [row(sample.old), row(sample.new)].compactMap { $0 }.joined(separator: " to "))
            }
    }
}

struct SwitchRelease: RowStatement {
    static let form: String = "SWITCH RELEASE [number] [WITH (force = true)]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) {
        call = try ReleaseCall(&parser, takesText: false, ["force", "accept"])
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.step("SWITCH RELEASE") { releaser, _ in try await releaser.switchOver(call.number) }
    }
}

struct RollbackRelease: RowStatement {
    static let form: String = "ROLLBACK RELEASE [number] [WITH (accept = 'effect, …')]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) {
        call = try ReleaseCall(&parser, takesText: false, ["force", "accept"])
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.step("ROLLBACK RELEASE") { releaser, _ in try await releaser.rollBack(call.number) }
    }
}

struct DiscardRelease: RowStatement {
    static let form: String = "DISCARD RELEASE [number]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) { call = try ReleaseCall(&parser, takesText: false) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.step("DISCARD RELEASE") { releaser, _ in try await releaser.discard(call.number) }
    }
}

struct FinishRelease: RowStatement {
    static let form: String = "FINISH RELEASE [number]"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) { call = try ReleaseCall(&parser, takesText: false) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.step("FINISH RELEASE") { releaser, _ in try await releaser.finish(call.number) }
    }
}

struct ShowReleases: CustomStatement {
    static let form: String = "SHOW RELEASES"
    private let call: ReleaseCall

    init(_ parser: inout StatementParser) throws(Failure) { call = try ReleaseCall(&parser, takesText: false) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        call.action("SHOW RELEASES", isReadOnly: true, ReleaseLine.fields) { releaser, _ in
            (try await releaser.list().filter { call.number == nil || $0.number == call.number }, [])
        }
    }
}
