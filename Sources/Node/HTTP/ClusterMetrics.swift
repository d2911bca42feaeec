internal import Actors
internal import Cluster
internal import Coordination

/// Adds a cluster node's own metrics to `/metrics`: coordination, membership, the transport, and the exchange of rows.
enum ClusterMetrics {
    static func append(_ figures: ClusterFigures, _ transport: TransportCounts, to metrics: inout MetricsText) {
        func counters(_ name: String, _ help: String, _ label: String, _ samples: [(String, Int)]) {
            metrics.family(name, "counter", help, samples.map { ("\(label)=\"\($0.0)\"", "\($0.1)") })
        }
        metrics.gauge("coordination_term", "The coordinator's term.", figures.term)
        metrics.gauge("coordination_generation", "The newest assignment.", figures.generation)
        metrics.gauge(
            "coordination_control_version", "The control log's newest accepted record.", figures.controlVersion)
        metrics.gauge("coordination_control_records", "Control records read.", figures.controlRecords)
        metrics.gauge(
            "coordination_control_refused", "Control records that were refused lately, because they no longer applied.",
            figures.controlRefused)
        if let recovery = figures.recovery {
            metrics.gauge(
                "coordination_recovery_seconds",
                "How long the newest generation took to catch up with the log, on the node that drives it.",
                Double(recovery) / 1e6)
        }
        metrics.family(
            "coordination_tables_kept_total", "counter",
            "Tables of state that stayed in memory when work moved, instead of being read from a snapshot.",
            [("", "\(figures.tablesKept)")])
        metrics.gauge("coordination_vnodes", "Vnodes that this node owns.", figures.vnodes)
        metrics.gauge("coordination_leads", "1 if this node is the coordinator.", figures.isCoordinator ? 1 : 0)
        metrics.family(
            "membership_members", "gauge", "Members by the status that this node gives them.",
            figures.members.map { ("status=\"\($0.status)\"", "\($0.count)") })
        metrics.gauge(
            "membership_health", "0 if this node keeps up with gossip; up to 8 if it is slow.", figures.health)
        counters("membership_events_total", "Events of the membership protocol.", "event", figures.membership)
        metrics.gauge("transport_connections", "Open connections to other nodes.", transport.connections)
        counters(
            "transport_events_total", "Connections, calls and streams of the transport.", "event",
            [
                ("accepted", transport.connectionsAccepted), ("made", transport.connectionsMade),
                ("over_limit", transport.connectionsOverLimit), ("refused", transport.connectionsRefused),
                ("abused", transport.connectionsAbused), ("lost", transport.connectionsLost),
                ("call_made", transport.callsMade), ("call_failed", transport.callsFailed),
                ("call_served", transport.callsServed), ("stream", transport.streamsOpened),
                ("frame", transport.framesReceived),
            ])
        counters(
            "transport_bytes_total", "Bytes of the transport's connections.", "direction",
            [("received", transport.bytesReceived), ("sent", transport.bytesSent)])
        let exchange = figures.exchange
        counters(
            "exchange_rows_total", "Rows between this node's workers and those of others.", "direction",
            [("received", exchange.rowsReceived), ("sent", exchange.rowsSent)])
        counters(
            "exchange_bytes_total", "Bytes of the frames that carried exchanged rows.", "direction",
            [("received", exchange.bytesReceived), ("sent", exchange.bytesSent)])
        counters(
            "exchange_frames_total", "Frames that carried exchanged rows.", "direction",
            [
                ("received", exchange.framesReceived), ("sent", exchange.framesSent), ("fenced", exchange.framesFenced),
            ])
        counters(
            "exchange_edges_total", "Exchange streams that were refused, broke for good or were resumed.", "event",
            [("refused", exchange.refused), ("broken", exchange.broken), ("resumed", exchange.resumed)])
        metrics.family(
            "exchange_coding_nanoseconds_total", "counter", "Time spent on encoding and decoding frames.",
            [("", "\(exchange.codingNanoseconds)")])
    }
}
