package import Dataflow

// Users can look up who changed the SQL definition of a table, view, sink, schema or connection, when, and what it was
// before. This file has the stored records of that history. They lie in a topic of their own, and the control state
// (the catalog on which all nodes agree) keeps only a link to the newest record.

/// Where a record of the topic `_dataprism.history` is. This is a stored format.
package struct HistoryLink: Hashable, Sendable, Codable {
    package var offset: Int64
    /// The number of the record's change. The first change has 1.
    package var change: Int64

    package init(offset: Int64, change: Int64) {
        self.offset = offset
        self.change = change
    }
}

/// What one change has done to definitions. This is a stored format.
///
/// A session appends this record first, and then asks for the change with a link to it. The control log's state keeps
/// only the link of the last accepted change, and each record links to the one before. So the history has exactly the
/// changes that were accepted: no link leads to the record of a change that has failed. A large change takes several
/// records.
package struct HistoryRecord: Hashable, Sendable, Codable {
    package enum Cause: String, Sendable, Codable {
        case statement, release, rollback
        /// The node has made the change by itself, such as for a new column of a source.
        case automatic
    }

    package var change: Int64
    /// The link to the record before this one, or nil for the first record.
    package var previous: HistoryLink?
    package var act: Release.Act
    package var cause: Cause
    /// The number and the source of the release (a deployed change of the pipeline's SQL), if the change is a step of
    /// one.
    package var release: Int?
    package var source: String?
    package var origin: Release.Origin?
    package var definitions: [DefinitionChange] = []

    package init(after previous: HistoryLink?, act: Release.Act, cause: Cause) {
        change = (previous?.change ?? 0) + 1
        self.previous = previous
        self.act = act
        self.cause = cause
    }
}

/// One object before and after a change. This is a stored format.
package struct DefinitionChange: Hashable, Sendable, Codable {
    /// The kind of object. Names are unique within each kind.
    package enum Subject: String, Sendable, Codable {
        case relation, schema, connection
        /// All policies of one relation, and whether they are enabled. They have the relation's name.
        case policies
    }

    package struct State: Hashable, Sendable, Codable {
        /// The object's name. A relation's name includes its schema unless that is `public`.
        package var name: String
        /// The kind of object in SQL's words, such as `materialized view`.
        package var kind: String
        /// The statements that create the object. They name where secrets are, and hold none.
        package var sql: String
        package var owner: String
        /// The owner's ``Role/created``, which tells it from a later role of the same name.
        package var ownerCreated: Int64?

        package init(name: String, kind: String, sql: String, owner: String?, _ access: Access) {
            self.name = name
            self.kind = kind
            self.sql = sql
            self.owner = owner ?? Access.admin
            ownerCreated = access[role: owner ?? Access.admin]?.created
        }
    }

    /// The text that replaces a quoted text which an erasure has removed.
    package static let erasedText: String = "[erased]"

    package var subject: Subject
    /// The object before the change, or nil if the change creates it.
    package var before: State?
    /// The object after the change, or nil if the change drops it.
    package var after: State?

    package init(_ subject: Subject, before: State?, after: State?) {
        self.subject = subject
        self.before = before
        self.after = after
    }
}
