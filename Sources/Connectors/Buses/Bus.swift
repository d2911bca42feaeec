internal import Actors

/// The queues, topics or subjects that one source reads from a message broker (a *bus*). AMQP, MQTT and NATS each
/// implement this protocol, so that ``BusSource`` is written once. ``BusPublisher``, below, does the same for sinks.
///
/// The input is divided into *splits*, such as one for each queue, and one ``BusConsumer`` reads each split. A split's
/// *position* says how far it was read, and is stored in Dataprism's log together with the messages. Calls that throw
/// may block.
protocol Bus: Sendable {
    var access: BrokerAccess { get }

    /// Returns the names of the splits.
    ///
    /// - Parameter known: the names of the splits that already have a stored position.
    func splits(tasks: Int, known: [String]) -> [String]

    /// Connects, and creates whatever the split needs at the broker, such as a queue or a session.
    func consumer(of split: BusSplit, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError)
        -> any BusConsumer

    /// Adds up to `count` messages as samples, without consuming them at the broker.
    func sample(_ count: Int, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError)

    /// Removes what the consumer of a split has made at the broker.
    func remove(_ split: BusSplit, _ access: BrokerAccess) throws(ConnectorError)

    /// Whether a position stays meaningful after ``remove(_:_:)``.
    var hasLastingPositions: Bool { get }
}

/// One part of a source's input, which one consumer reads.
struct BusSplit: Sendable {
    let name: String
    /// A text that is unique to this source, for naming queues and sessions at the broker. See ``SourceTask/token``.
    let token: String
    /// The last position that the log has stored, or nil for a new split.
    let position: [UInt8]?
}

/// A connection that receives the messages of one split. The source calls ``receive()``, appends the messages to the
/// log together with ``position``, and only then calls ``acknowledge()``.
///
/// After an error the connection is discarded, and the broker sends the unacknowledged messages again.
protocol BusConsumer: AnyObject {
    /// Adds the messages that have come. If none has, it waits a moment. It tells the broker nothing about them.
    func receive() throws(ConnectorError)

    /// The position after all messages that were added.
    var position: [UInt8] { get }

    /// Tells the broker that all added messages are done. Call it once they and the position are safe in the log.
    func acknowledge() throws(ConnectorError)

    /// How many messages wait at the broker. nil if it does not say.
    var backlog: Int64? { get }
}

/// A connection through which a ``BusSink`` sends messages. After an error the connection is discarded.
protocol BusPublisher: AnyObject {
    /// Returns the reason why the broker would refuse such a message, or nil if the message may be sent.
    func refusal(route: UnsafeRawBufferPointer, bodyBytes: Int) -> BusRefusal?

    /// Sends one message without waiting for the broker's confirm.
    ///
    /// - Parameter route: the routing key, topic or subject. A zero byte follows it in memory, and also follows `id`.
    func send(
        _ body: UnsafeRawBufferPointer, route: UnsafeRawBufferPointer, id: UnsafeRawBufferPointer, isRemoved: Bool)
        throws(ConnectorError)

    /// Waits until the broker has all that was sent.
    func confirm() throws(ConnectorError)

    /// Whether the last error was the fault of a message, and not of the connection or the broker.
    var blamesMessage: Bool { get }

    /// Throws if the broker lacks something that the sink needs. It sends no message.
    func look(at route: String?) throws(ConnectorError)

    /// Sends and reads heartbeats.
    func keepAlive() throws(ConnectorError)
}

extension BusPublisher {
    func look(at route: String?) throws(ConnectorError) {}
}

struct BusRefusal {
    var reason: String
    var isTooLarge: Bool = false
}

/// The time by which a broker must have answered.
struct BrokerDeadline {
    private var end: ContinuousClock.Instant = .now + BrokerAccess.timeout

    /// How long a consumer waits for a first message, in milliseconds. It notices a cancellation only after this wait.
    static let pollMilliseconds: Int32 = 100

    mutating func renew() { end = .now + BrokerAccess.timeout }

    func check(_ what: @autoclosure () -> String) throws(ConnectorError) {
        guard !Task.isCancelled else { throw .cancelled }
        guard .now < end else { throw ConnectorError("\(what()) within \(BrokerAccess.timeout)") }
    }
}
