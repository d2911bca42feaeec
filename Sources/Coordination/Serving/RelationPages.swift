internal import Actors
package import Dataflow
internal import Log

/// Lets a query read a view, or a table with a key, whose matching rows are too large for memory. ``Reads`` returns
/// this object in place of the rows. It runs the query's fragment (the part that runs where the rows are, such as a
/// filter) on one page of the relation at a time.
///
/// Each page is a range of vnodes (fixed shares of all keys), whose width adapts to the size of the previous page. The
/// workers keep the rows of the query's epoch (numbered step of the pipeline) until the last page is read or this
/// object is released, so all pages show the same state.
@NodeActor package final class RelationPages: RowPages {
    private let relation: Relation
    private let fragment: QueryFragment
    private let group: WorkerGroup
    private let epoch: Epoch
    private let served: Served
    private let pageBytesMax: Int
    private var unread: Range<Int> = 0..<VNode.count
    /// How many vnodes the next page has.
    private var width: Int = VNode.count / 16

    init(_ relation: Relation, _ fragment: QueryFragment, at serving: Serving, _ served: Served, pageBytesMax: Int) {
        self.relation = relation
        self.fragment = fragment
        self.served = served
        self.pageBytesMax = pageBytesMax
        group = serving.group
        epoch = serving.epoch
        served.pin(epoch)
    }

    deinit {
        guard !unread.isEmpty else { return }
        Task { @NodeActor [served, epoch] in served.release(epoch) }
    }

    @NodeActor package func next() async throws(QueryError) -> [Delta]? {
        while !unread.isEmpty {
            let vnodes: Range<Int> = unread.prefix(width)
            switch try await rows(in: vnodes) {
            case .success(let rows):
                let bytes: Int = rows.reduce(1) { $0 + $1.byteCount }
                width = min(max(vnodes.count * pageBytesMax / bytes, 1), 2 * vnodes.count)
                unread = unread.dropFirst(vnodes.count)
                if unread.isEmpty { served.release(epoch) }
                return rows
            case .failure(let error):
                guard error.code == .outOfMemory, vnodes.count > 1 else { throw error }
                width = max(vnodes.count / 4, 1)
            }
        }
        return nil
    }

    private func rows(in vnodes: Range<Int>) async throws(QueryError) -> FragmentRows {
        var page: QueryFragment = fragment
        // Rows on disk are sorted by these columns, so a shard there reads only the page.
        let columns: [Int] = relation.key.isEmpty ? Array(fragment.nodes[0].types.indices) : relation.key
        page.vnodes = VNodeRows(columns: columns, vnodes: vnodes)
        do throws(CoordinationError) {
            return try await group.rows(.views, of: relation.id, asOf: epoch, through: page)
        } catch {
            throw QueryError(
                code: .serializationFailure,
                message:
                    "the rows of \"\(relation.name)\" could not be read to their end: \(error.message); run the query again"
            )
        }
    }
}
