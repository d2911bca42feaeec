/// A backup of the embedded log (the SQLite database that stores all records) must show one consistent moment, although
/// copying takes long and nodes keep writing. An *image* fixes that moment. It holds the small, changing part of the
/// log, its *head*: the topics, the first and last offsets of their partitions, and Dataprism's internal records.
/// Users' records never change, so they can be copied before or after that moment.
///
/// This type decodes a head, and works out which ranges of records (``LogSpan``s) a backup still lacks.
package struct LogImage: Sendable {
    /// Topics, offsets, writers, and all records of Dataprism's own topics.
    package let head: LogChunk
    package private(set) var outline = LogOutline()
    /// The ranges of users' records, and of the stored answers to idempotent appends. The head leaves their contents
    /// out.
    private(set) var spans: [LogSpan] = []
    /// The log's identity, or 0 if it has none yet.
    private(set) var identityNumber: Int64 = 0
    private(set) var names: [Int64: String] = [:]

    package var identity: String { EmbeddedLog.text(ofIdentity: identityNumber) }

    /// How many records all topics have.
    package var records: Int64 { outline.bounds.values.reduce(0) { $0 + $1.end - $1.earliest } }

    /// Decodes an image from its head, and throws `corrupt` if that is damaged.
    package init(head: LogChunk) throws(LogError) {
        self.head = head
        try head.forEachRow { table, values throws(LogError) in
            switch table {
            case .head:
                identityNumber = values[0].integer
                spans.append(LogSpan(topic: 0, partition: 0, first: values[1].integer, end: values[2].integer))
            case .topics: if case .text(let name) = values[1] { names[values[0].integer] = name }
            // A row without a topic holds the number of the last commit.
            case .partitions where names[values[0].integer] != nil:
                let span = LogSpan(
                    topic: values[0].integer, partition: values[1].integer, first: values[2].integer,
                    end: values[3].integer)
                outline.bounds[partition(of: span)] = PartitionBounds(earliest: span.first, end: span.end)
                if !partition(of: span).topic.hasPrefix(LogCopy.ownPrefix) { spans.append(span) }
            case .batches:
                let partition = TopicPartition(names[values[0].integer] ?? "", Int(values[1].integer))
                guard let batch = LogScan.Batch(values),
                    let records = batch.content.withUnsafeBytes({ BatchCodec.decode($0, batch.place) })
                else { throw LogSource.damage(partition, values[2].integer) }
                outline.batches[partition, default: []].append(
                    RecordBatch(
                        firstOffset: batch.place.firstOffset, appendTime: batch.place.appendTime, records: records))
            case .partitions, .writers, .sequence, .answers: break
            }
        }
    }

    package func partition(of span: LogSpan) -> TopicPartition {
        TopicPartition(names[span.topic] ?? "stored answers", Int(span.partition))
    }

    /// Compares the spans that a copy has with this image. Returns the copied spans that the image needs, in order, and
    /// the spans that the copy still lacks.
    package func compare(_ copied: some Sequence<LogSpan>) -> (needed: [LogSpan], lacking: [LogSpan]) {
        let copied = Dictionary(grouping: copied, by: \.key)
        var (needed, lacking): ([LogSpan], [LogSpan]) = ([], [])
        for var rest in spans {
            for span in (copied[rest.key] ?? []).sorted(by: { $0.first < $1.first })
            where span.first <= rest.first && rest.first < min(span.end, rest.end) {
                needed.append(span)
                rest.first = span.end
            }
            if rest.first < rest.end { lacking.append(rest) }
        }
        return (needed, lacking)
    }
}
