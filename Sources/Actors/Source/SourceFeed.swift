internal import Dataflow
internal import Log

// A *worker* is a thread that computes a share of all views. In each step it must read its partitions up to a given
// offset (the *bound*), and push the rows into its operators. A *feed* does this for one partition, and this file has
// the feed's interface. It hides whether the records are stored (`StoredFeed`) or computed by a generator
// (`ComputedFeed`). Records that a table refuses are kept as *dead letters*.

/// A table that reads a partition: its operator in the dataflow's graph, and where its dead letters go.
struct SourceTable {
    var schema: TableSchema
    let node: OperatorID
    /// The table skips records below this offset.
    let start: Int64
    let dead: ViewShard?
    /// The counters and event times of the records before `start`. nil if they are not known, or there are none.
    var known: SourceReport?
    /// See ``SourceDecoder/loadedFrom``.
    var loadedFrom: Int64?
}

/// The result of asking a feed for rows.
enum FeedProgress: Equatable {
    /// The feed has pushed rows up to its new position.
    case advanced
    /// The next records are being read. The worker will be woken.
    case waiting
    /// The feed has reached the bound.
    case done
    /// The feed cannot reach the bound. With `alone`, the dataflow continues without its rows and reports the failure.
    case failed(String, alone: Bool)
}

/// Feeds rows of one partition to a dataflow on its worker.
///
/// It lives on the worker's thread. Each `advance` pushes one batch of at most ``Delta/rowsMax`` records, and never
/// goes past the bound.
protocol SourceFeed: AnyObject {
    var partition: TopicPartition { get }
    /// The offset of the next record.
    var position: Int64 { get }
    /// Payload bytes read so far.
    var bytesRead: Int { get }

    func advance(to bound: SourceBound, into worker: Worker) -> FeedProgress
    /// A read that the feed requested has ended.
    func receive(_ result: FetchResult)
    var reports: [SourceReport] { get }
    /// The error of reading ahead, even if no bound needed the records yet.
    var failure: String? { get }
    /// Takes over tables from another feed of the partition. That feed must have the same position or a later one.
    func adopt(_ tables: Set<RelationID>, from other: any SourceFeed)
    /// Stops reading for these tables. Returns whether any are left.
    func remove(_ tables: Set<RelationID>) -> Bool
    /// Moves the feed to another dataflow. A pending read for the old dataflow is dropped.
    func move(to dataflow: DataflowID)
}
