// A release is a deployed change of the pipeline's SQL, which takes effect as a whole in one step, the switch. Besides
// new versions of tables and views, its record must hold what this file defines: the harmful effects that the user has
// accepted, such as dropping a column; the changes of rights and connections that come with the switch; the effects
// that were found in external systems; and the git commit and message that the release came from.

extension Release {
    /// What a release holds besides relations, and what its user has agreed to.
    package struct Terms: Hashable, Sendable, Codable {
        /// With ``isForced``, this is the stored form of ``isOfStatement``. A node of 0.6.0 judges effects by these two.
        private(set) var needsConsent: Bool = true
        /// The ids of effects, such as `drop:orders.email`.
        package var accepted: [String] = []
        private var isForced: Bool = false
        /// Statements about roles, grants and policies. They take effect with the switch.
        package var rights: [String] = []
        /// Whether the release's relations have no other grants and policies than these.
        package var hasAllRights: Bool = false
        /// The statements about rights that a rollback runs instead of ``rights``.
        package var formerRights: [String] = []
        /// The connections that the release changes, as the inactive version has them.
        package var connections: [Connection] = []
        /// The effects that the release has found in the external systems of its sources and sinks. nil if there are
        /// none.
        package var findings: [Finding]?
        /// Whether the release only follows a schema change in a source's external system. nil means no.
        package var followsSource: Bool?
        /// Where the release came from, for the history. It is nil if the client did not say.
        package var origin: Origin?

        package init() {}

        /// The terms of a single statement, such as `ALTER TABLE`, whose session has accepted these effects.
        package init(ofStatementAccepting accepted: [String]) {
            self.accepted = accepted
            needsConsent = false
            isForced = true
        }

        var isOfStatement: Bool { isForced && !needsConsent }

        /// Returns what the user has decided for a relation or a column: its new name, or an empty text if it is
        /// dropped.
        package func disposition(of name: String) -> String? {
            let start: String = "rename:\(name)="
            return accepted.last { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
                ?? (accepted.contains("drop:\(name)") ? "" : nil)
        }
    }

    /// Why a release was made, and from which state of its files. The client says so, and the node cannot check it.
    package struct Origin: Hashable, Sendable, Codable {
        package var message: String?
        /// The commit of the files' git repository.
        package var commit: String?
        /// Whether the files differ from that commit. nil for no.
        package var hasUncommittedEdits: Bool?

        package init() {}
    }

    /// An effect of the release that was found in an external system.
    package struct Finding: Hashable, Sendable, Codable {
        package var id: String
        package var text: String
        /// Every finding must be accepted. A node of 0.6.0 reads that here.
        private var blocks: Bool = true
        /// The name of a source, and the ``SchemaChange/token`` that it gets at the switch.
        package var source: String?
        package var token: String?

        package init(_ id: String, _ text: String) {
            self.id = id
            self.text = text
        }
    }

    /// Whether a single statement has begun the release. Otherwise it comes from a pipeline's text or from a source.
    package var isOfStatement: Bool { terms?.isOfStatement ?? (file == nil) }

    /// Whether the release stands for changes in a source's external system that nobody has accepted yet. Such a
    /// release has built nothing. Its `digest` holds the name of the source's topic, and its `failure` is set if the
    /// table gets no changes meanwhile.
    package var isPending: Bool { state == .blocked && !isKept }

    package var stoppedSinks: [Deployment] { members.compactMap { $0.old?.stopped ?? $0.new?.stopped } }
}
