internal import Glibc
internal import Logging
internal import NIOCore

/// A flood of HTTP clients could use up the process's file descriptors, and leave none for snapshots, connectors and
/// other nodes. This handler on the listening socket prevents that: while the process is close to its limit of open
/// files, it stops accepting connections, so that new clients wait, and logs an error.
final class AcceptWatch: ChannelOutboundHandler {
    typealias OutboundIn = Never

    /// One in this many file descriptors is kept from clients.
    private static let reservedShare: Int = 8
    private static let (pause, reportPause): (TimeAmount, TimeAmount) = (.milliseconds(100), .seconds(60))

    private let logger: Logger
    private var retry: Scheduled<Void>?
    private var lastReport: NIODeadline?

    init(_ logger: Logger) { self.logger = logger }

    func read(context: ChannelHandlerContext) {
        guard retry == nil else { return }
        let limit: Int = sysconf(Int32(_SC_OPEN_MAX))
        if Self.nextDescriptor < limit - limit / Self.reservedShare { return context.read() }
        if lastReport.map({ .now() - $0 >= Self.reportPause }) ?? true {
            lastReport = .now()
            logger.error(
                "new connections have to wait, because the process may not open more files; raise its limit (ulimit -n, LimitNOFILE=)",
                metadata: ["limit": "\(limit)"])
        }
        retry = context.eventLoop.assumeIsolated().scheduleTask(in: Self.pause) {
            self.retry = nil
            self.read(context: context)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { retry?.cancel() }

    /// The lowest free descriptor number. The kernel gives out the lowest number first, so at least that many files are
    /// open.
    private static var nextDescriptor: Int {
        let descriptor: Int32 = Glibc.open("/dev/null", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return errno == EMFILE || errno == ENFILE ? .max : 0 }
        Glibc.close(descriptor)
        return Int(descriptor)
    }
}
