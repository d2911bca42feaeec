// The public API with which a plug-in defines connectors: a `Source` brings messages from another system into a table,
// and a `Sink` delivers a view's changes to another system.

/// What a ``Source`` and a ``Sink`` have in common. List their types in a ``Plugin``, as `Lines.self`.
///
/// A connector moves messages, and the option `format` of its table or sink says what the messages mean. Each instance
/// has a thread of its own, so its methods may block. They should return within some seconds.
///
/// If a method throws, the node shows the error in the status, drops the instance, and makes a new one after a delay.
public protocol Connector: SendableMetatype {
    /// The name by which `WITH (connector = '…')` selects the connector. A source and a sink may share a name.
    static var name: String { get }
    /// One sentence for `dataprism.functions`.
    static var help: String? { get }
    /// The options that statements may give, besides the options that all tables or sinks have.
    static var options: [ConnectorOption] { get }

    /// Connects.
    ///
    /// - Parameter options: the value of each option that is given or has a default.
    init(options: ConnectorOptions) throws
}

extension Connector {
    /// By default, a connector has no help text.
    public static var help: String? { nil }

    /// By default, a connector has no options of its own.
    public static var options: [ConnectorOption] { [] }
}

/// Brings messages into a table, each exactly once.
///
/// Its input has *splits*: parts that are each in order, such as files or partitions. The node spreads them over its
/// tasks. It appends a split's messages and the position behind them in one step. So after any failure, reading goes on
/// without a gap or a repeat.
public protocol Source: Connector {
    /// Returns the names of all splits. The node asks about once a second, so new splits may appear.
    mutating func splits() throws -> [String]

    /// The next messages of a split, up to about a megabyte. Return nil at once if there are none now.
    ///
    /// Reading must not remove messages from the external system, because the node may ask for the same position again.
    ///
    /// - Parameter position: the position of the previous batch. It is nil at first, and after a reset.
    mutating func read(_ split: String, after position: String?) throws -> SourceBatch?

    /// Reports that all messages before this position are safely in the log, so the external system may forget them.
    /// The node may report a position twice. By default, this method does nothing.
    mutating func acknowledge(_ split: String, upTo position: String) throws
}

extension Source {
    /// By default, it does nothing.
    public func acknowledge(_ split: String, upTo position: String) throws {}
}

/// Some messages of a split.
public struct SourceBatch: Sendable {
    /// Each message is one record in the table's format. A message that cannot be read becomes a dead letter.
    public var messages: [[UInt8]]
    /// Where reading goes on. Later versions of the plug-in must understand it, too.
    public var position: String
    /// Whether the split gets no more messages. It is then not read again, and no longer holds the watermark back.
    public var hasEnded: Bool
    /// How many messages of the split are still to be read, if that is known. The status shows it as the lag.
    public var waiting: Int?

    /// The messages up to a position.
    public init(_ messages: [[UInt8]], position: String, hasEnded: Bool = false, waiting: Int? = nil) {
        (self.messages, self.position, self.hasEnded, self.waiting) = (messages, position, hasEnded, waiting)
    }
}

/// Takes the changes of a view to another system.
public protocol Sink: Connector {
    /// Returns when the target has the changes for good. Batches come one after the other.
    ///
    /// After a failure, the last batches may come again, with the same ids and changes. Store the id together with the
    /// changes, and skip a batch whose id is there. Then each change arrives exactly once.
    mutating func write(_ batch: SinkBatch) throws
}

/// Changes that belong together.
public struct SinkBatch: Sendable {
    /// A row that was added or removed. If the row of a key has changed, there is only the new one.
    public struct Change: Hashable, Sendable {
        /// The row's key in the sink's format. It is empty if the rows have none.
        public var key: [UInt8]
        /// The row in the sink's format.
        public var message: [UInt8]
        /// Whether the row was removed.
        public var isRemoval: Bool

        /// A change for a test.
        public init(key: [UInt8] = [], message: [UInt8], isRemoval: Bool = false) {
            (self.key, self.message, self.isRemoval) = (key, message, isRemoval)
        }
    }

    /// An id that no other batch of any sink has. It consists of letters, digits, dots, dashes and underscores.
    public var id: String
    /// The changes, of which there is at least one.
    public var changes: [Change]

    /// A batch for a test.
    public init(id: String, changes: [Change]) { (self.id, self.changes) = (id, changes) }
}

/// An option of a ``Connector``.
public struct ConnectorOption: Sendable {
    let name: String
    let help: String
    let standard: String?
    let (isRequired, isSecret, isOfConnection): (Bool, Bool, Bool)
    let (isPath, isAddress): (Bool, Bool)
    let changesInPlace: Bool

    /// - Parameters:
    ///   - name: Lower-case letters, digits and underscores.
    ///   - help: One sentence.
    ///   - standard: The value if a statement gives none.
    ///   - isRequired: Whether a statement without it is refused.
    ///   - isSecret: Statements then say where the value is, as `file:PATH` or `env:NAME`. The connector gets the
    ///     value.
    ///   - isOfConnection: Whether `CREATE CONNECTION` can keep it, as for an address.
    ///   - isPath: Whether it names files of the node. A statement with it needs `USAGE ON FILES`.
    ///   - isAddress: Whether it names a server. A statement with it needs `USAGE ON ADDRESSES`, also with a
    ///     connection.
    ///   - changesInPlace: Whether another value gives the same rows, as for a password or a time-out. A change of it
    ///     then needs no new version.
    public init(
        _ name: String, _ help: String, default standard: String? = nil, isRequired: Bool = false,
        isSecret: Bool = false, isOfConnection: Bool = false, isPath: Bool = false, isAddress: Bool = false,
        changesInPlace: Bool = false
    ) {
        self.changesInPlace = changesInPlace
        (self.isPath, self.isAddress) = (isPath, isAddress)
        (self.name, self.help, self.standard) = (name, help, standard)
        (self.isRequired, self.isSecret, self.isOfConnection) = (isRequired, isSecret, isOfConnection)
    }
}

/// The values of a ``Connector``'s options. In a test, write them as a dictionary.
public struct ConnectorOptions: Sendable, ExpressibleByDictionaryLiteral {
    var values: [String: String]

    /// The options with these names and values.
    public init(dictionaryLiteral values: (String, String)...) { self.values = Dictionary(values) { $1 } }

    /// nil if the option is not given, and has no default.
    public subscript(name: String) -> String? { values[name] }

    /// An option as a text, a number or a boolean.
    ///
    /// - Throws: an error for the user, if it is missing or has another type.
    public func value<Value: LosslessStringConvertible>(_ name: String, as: Value.Type = Value.self) throws -> Value {
        guard let text: String = values[name] else { throw ConnectorError.final("option \"\(name)\" is required") }
        guard let value: Value = Value(text) else {
            throw ConnectorError.final("option \"\(name)\" must be a value of type \(Value.self)")
        }
        return value
    }
}

/// An error of a ``Connector`` that tells the node what to do. After any other error, the node tries again.
public enum ConnectorError: Error, Hashable, CustomStringConvertible {
    /// The input or the target is not there, or a right is missing. The node tries again.
    case missing(String)
    /// Trying again cannot help, so somebody has to act.
    case final(String)
    /// A sink's target has rejected a whole batch because of the content of one change. The node looks for that change
    /// with smaller batches. The sink's option `on_error` says what becomes of the change.
    case refused(String)

    /// The message.
    public var description: String {
        switch self {
        case .missing(let message), .final(let message), .refused(let message): message
        }
    }
}
