/// The record of a release: a change of a running pipeline's SQL (not a version of the software). So that queries go on
/// undisturbed, the new versions of the affected relations are built beside the versions that *serve*, which means that
/// answer to the relations' names. The new versions then take over the names in one change of the catalog, the
/// *switch*. The old versions can be kept for a while, for a rollback.
///
/// This type is only the record. The change that stores it also creates, moves or drops the relations.
package struct Release: Hashable, Sendable, Codable {
    package enum State: String, Sendable, Codable {
        /// The new versions are inactive, or are being built.
        case staged
        /// Like `staged`, but the gate (the rules that a release must pass) has refused the new versions. The next
        /// release takes their place.
        case blocked
        case switched
        case rolledBack = "rolled back"
        /// The release was discarded without ever having served.
        case discarded
    }

    /// A relation that the release adds, drops or changes.
    package struct Member: Hashable, Sendable, Codable {
        package enum Change: String, Sendable, Codable {
            case added, changed, dropped
            /// The relation gets no new version, only another name or other ``Member/options``.
            case renamed
            /// The relation's statement is the same, but one of its inputs changes.
            case follows
            /// The relation's statement is unchanged, but its rows are computed again.
            case rebuilt
        }

        package var change: Change
        package var old: Version?
        package var new: Version?
        /// For a relation that gets no new version: the options that change. nil if there are none.
        package var options: [OptionChange]?

        package init(_ change: Change, old: Version?, new: Version?) {
            (self.change, self.old, self.new) = (change, old, new)
        }

        /// The name that users know it by.
        package var name: String { (new ?? old)?.name ?? "" }
    }

    package struct Version: Hashable, Sendable, Codable {
        /// The version's id, or nil for a sink. A sink is never inactive: each switch and each rollback creates it from
        /// its statement.
        package var id: RelationID?
        /// The kind of relation as its CREATE statement names it, such as `MATERIALIZED VIEW`.
        package var kind: String
        /// The schema that the version is in while it serves.
        package var schema: String
        package var localName: String
        /// The version's CREATE statement. It is empty once the release is over.
        package var statement: String
        package var owner: String?
        /// The relation as it was, while it waits to be built again after an amendment. nil at all other times.
        @Indirect package var outdated: Relation?
        /// A sink as it was when the release dropped it. From this the sink can continue where it stopped.
        package var stopped: Deployment?
        /// For a recorded function: ``Relation/questionDigests``. Its answers outlive the release.
        package var questions: [String: String]?

        package init(_ relation: Relation, kind: String, statement: String) {
            (id, self.kind) = (relation.kind == .sink ? nil : relation.id, kind)
            (schema, localName) = (relation.schemaName, relation.localName)
            (self.statement, owner) = (statement, relation.owner)
        }

        package var name: String { Namespace.fullName(localName, in: schema) }
    }

    /// A rule of the gate, which is the check that a release must pass before its switch.
    package struct Rule: Hashable, Sendable, Codable {
        /// The relation that the rule is about. nil stands for all relations that get a new version.
        package var relation: String?
        /// If this is set, the rule counts only the rows that meet this condition.
        package var condition: String?
        /// The number or the percentage of rows that may differ.
        package var limit: Double
        package var isPercent: Bool
        /// The rule as it was written.
        package var text: String
        /// Whether the rule limits the violations of an expectation instead. nil for no.
        package var isExpectation: Bool?

        package init(relation: String?, condition: String?, limit: Double, isPercent: Bool, text: String) {
            (self.relation, self.condition, self.text) = (relation, condition, text)
            (self.limit, self.isPercent) = (limit, isPercent)
        }
    }

    /// Who did something, and when, in microseconds since 1970.
    package struct Act: Hashable, Sendable, Codable {
        package var user: String
        package var time: Int64
        /// Who had logged in, if `user` is a role that the session had taken. nil otherwise.
        package var login: String?

        package init(user: String, time: Int64) { (self.user, self.time) = (user, time) }
    }

    /// A pipeline file, and the names of the relations that it has.
    package struct File: Hashable, Sendable, Codable {
        package var name: String
        package var relations: [String]
        /// The ids of the effects that the file's settings have accepted for this release. An id that stays in the
        /// settings accepts nothing in later releases. nil for none.
        package var spentIDs: [String]?
        /// The file's statements about rights. The next release revokes what the file no longer states. nil for none,
        /// and for the files that Dataprism 0.6.0 has released.
        package var rights: [String]?

        package init(name: String, relations: [String]) { (self.name, self.relations) = (name, relations) }
    }

    /// The error that has ended a release, for the client that waits for it. Its message is the release's note.
    package struct Failure: Hashable, Sendable, Codable {
        /// The SQLSTATE.
        package var state: String
        /// The node's own code. nil if the statement is at fault.
        package var code: String?
        package var hint: String?

        package init(state: String, code: String?, hint: String?) {
            self.state = state
            self.code = code
            self.hint = hint
        }
    }

    package var number: Int
    package var state: State = .staged
    /// The name of the release's file, or the first words of its statement.
    package var source: String
    /// A hash that tells whether the same text is released again.
    package var digest: String = ""
    /// The changed relations, each after those that it reads. Dropped relations come last.
    package var members: [Member] = []
    package var rules: [Rule] = []
    /// Statements for comments and indexes that the file gives to relations which stay. They run with the switch.
    package var additions: [String] = []
    /// The release's terms, or nil if it has none. The release of a file or a project always has them.
    package var terms: Terms?
    /// The pipeline file that the release comes from, and the file that this one replaces.
    package var file: File?
    package var formerFile: File?
    /// Whether the release switches as soon as it is built, even if its client has gone.
    package var isAutomatic: Bool = false
    /// Microseconds for which the other version runs on after a switch or a rollback.
    package var keep: Int64 = 0
    /// Whether the version that does not serve is still there.
    package var isKept: Bool = true
    package var staged: Act
    package var switched: Act?
    package var rolledBack: Act?
    /// A further remark, such as why the release was blocked.
    package var note: String?
    package var failure: Failure?
    /// While the release is rolled back: the keys of the versions of plug-in functions that it had brought in. nil for
    /// none.
    package var withdrawnPlugins: [String]?

    /// How many releases the catalog remembers. Older releases are forgotten.
    package static let keptMax: Int = 100

    package init(number: Int, source: String, staged: Act) {
        (self.number, self.source, self.staged) = (number, source, staged)
    }

    /// Whether the release waits for its switch.
    package var isOpen: Bool { state == .staged || state == .blocked && isKept }

    /// Whether the version that does not serve waits to be built again.
    package var isOutdated: Bool { members.contains { $0.old?.outdated != nil || $0.new?.outdated != nil } }

    /// The ids of both versions.
    package var ids: [RelationID] { members.flatMap { [$0.old?.id, $0.new?.id] }.compactMap { $0 } }

    /// When the version that does not serve is dropped. nil if there is none, or if it waits for a switch.
    package var keptUntil: Int64? {
        guard isKept, !isOpen else { return nil }
        return (state == .switched ? switched : rolledBack).map { $0.time + keep }
    }
}

/// Marks a relation that is kept up to date, but does not serve. It has a name in the schema of its role.
package struct InactiveVersion: Hashable, Sendable, Codable {
    package enum Role: String, Sendable, Codable {
        /// The new version, before the switch or after a rollback.
        case staged
        /// The old version, after the switch.
        case previous
    }

    package var role: Role
    /// The version that serves in its place. nil if the release adds or drops it.
    package var serving: RelationID?

    package init(_ role: Role, serving: RelationID?) { (self.role, self.serving) = (role, serving) }
}

extension Relation {
    /// Gives a new relation the name under which it is inactive. What other systems know it by stays.
    package mutating func setInactive(_ inactive: InactiveVersion, in schema: String) {
        rename(to: Namespace.fullName(name, in: schema), statement: statement)
        schemaName = schema
        self.inactive = inactive
    }
}
