internal import Actors
internal import CRabbitMQ
internal import Dataflow

/// Publishes a ``BusSink``'s messages to an AMQP exchange. The messages are persistent, and count as delivered only
/// when the broker has confirmed them.
final class AMQPPublisher: BusPublisher {
    private let link: AMQPLink
    private let exchange: amqp_bytes_t
    private let isMandatory: Bool
    private var properties: amqp_basic_properties_t = amqp_basic_properties_t()
    /// The broker has confirmed all messages up to this delivery tag.
    private var settled: UInt64 = 0
    /// For each later message, whether the broker has confirmed it. Confirms come in any order.
    private var open: [Bool] = []
    private(set) var blamesMessage: Bool = false

    init(_ access: BrokerAccess, mediaType: String?) throws(ConnectorError) {
        let link: AMQPLink = try AMQPLink(access)
        let exchange: amqp_bytes_t = link.bytes(access.options.text("exchange") ?? "")
        (self.link, self.exchange, isMandatory) = (link, exchange, access.options.isOn("mandatory"))
        if exchange.len > 0 {
            try link.call {
                amqp_exchange_declare(
                    link.state, AMQPLink.channel, exchange, amqp_empty_bytes, 1, 0, 0, 0, amqp_empty_table)
            }
        }
        try link.call { amqp_confirm_select(link.state, AMQPLink.channel) }
        properties._flags = amqp_flags_t(
            AMQP_BASIC_DELIVERY_MODE_FLAG | AMQP_BASIC_MESSAGE_ID_FLAG | AMQP_BASIC_CONTENT_TYPE_FLAG)
        properties.delivery_mode = UInt8(AMQP_DELIVERY_PERSISTENT.rawValue)
        properties.content_type = link.bytes(mediaType ?? "application/octet-stream")
    }

    func refusal(route: UnsafeRawBufferPointer, bodyBytes: Int) -> BusRefusal? {
        route.count > 255 ? BusRefusal(reason: "its routing key has \(route.count) bytes; the limit is 255") : nil
    }

    func send(
        _ body: UnsafeRawBufferPointer, route: UnsafeRawBufferPointer, id: UnsafeRawBufferPointer, isRemoved: Bool
    )
        throws(ConnectorError)
    {
        properties.message_id = amqp_bytes_t(id)
        open.append(false)
        try link.check(
            amqp_basic_publish(
                link.state, AMQPLink.channel, exchange, amqp_bytes_t(route), isMandatory ? 1 : 0, 0, &properties,
                amqp_bytes_t(body)))
    }

    func confirm() throws(ConnectorError) {
        var (frame, deadline): (amqp_frame_t, BrokerDeadline) = (amqp_frame_t(), BrokerDeadline())
        // All messages before this index are confirmed.
        var first: Int = 0
        while first < open.count {
            // A broker that is short of memory or disk still has the messages in its socket, so sending them again
            // would repeat them.
            if link.blocked != nil { deadline.renew() }
            try deadline.check("the AMQP broker has not confirmed the messages")
            do throws(ConnectorError) {
                guard try link.read(&frame, within: BrokerDeadline.pollMilliseconds) else { continue }
            } catch {
                blamesMessage = link.closeCode == AMQPLink.failedCondition
                throw error
            }
            defer { link.release() }
            guard frame.frame_type == AMQP_FRAME_METHOD else { continue }
            let method: amqp_method_t = frame.payload.method
            switch method.id {
            case AMQP_BASIC_ACK_METHOD:
                let ack: amqp_basic_ack_t = method.decoded.load(as: amqp_basic_ack_t.self)
                let place: Int = Int(clamping: ack.delivery_tag &- settled &- 1)
                guard place < open.count else { continue }
                if ack.multiple != 0 { first = max(first, place + 1) } else { open[place] = true }
                while first < open.count, open[first] { first += 1 }
                deadline.renew()
            case AMQP_BASIC_NACK_METHOD:
                throw link.failure("a queue has not taken a message: it is full, or has failed")
            case AMQP_BASIC_RETURN_METHOD:
                blamesMessage = true
                let key: String = method.decoded.load(as: amqp_basic_return_t.self).routing_key.text
                throw link.failure(
                    "no queue gets the routing key \"\(key)\" of the exchange \"\(exchange.text)\": make or bind one, or set mandatory = 'false'"
                )
            default: break
            }
        }
        settled += UInt64(open.count)
        open.removeAll(keepingCapacity: true)
    }

    func look(at route: String?) throws(ConnectorError) {
        guard exchange.len == 0, let route else { return }
        try link.call {
            amqp_queue_declare(link.state, AMQPLink.channel, link.bytes(route), 1, 0, 0, 0, amqp_empty_table)
        }
    }

    func keepAlive() throws(ConnectorError) {
        var frame: amqp_frame_t = amqp_frame_t()
        while try link.read(&frame, within: 1) { link.release() }
    }
}
