internal import Actors
internal import Dataflow

// A *history* is a set of files with a source's older records, which is loaded before the live input is read. This file
// adds the options for a history to the Kafka and file connectors, whose sources can read their input again from its
// start, and wraps such a source in a `HistorySource`.

extension FileConnector: HistoryLoader {
    private static let connectorsWithHistory: Set<String> = ["kafka", "file"]

    func extending(_ description: ConnectorDescription) -> ConnectorDescription {
        guard Self.connectorsWithHistory.contains(description.name), var source = description.source else {
            return description
        }
        let ownCheck = source.check
        source.options += SourceHistory.options
        source.check = { table throws(OptionProblem) in
            try ownCheck?(table)
            try SourceHistory.check(table)
            if let history = SourceHistory(of: table), history.isInBucket {
                try BucketAccess.check(path: history.path, option: SourceHistory.pathOption)
            }
        }
        var extended = description
        extended.source = source
        return extended
    }

    func source(
        loading history: SourceHistory, before live: any DividedSource, _ table: FedTable, _ registry: ConnectorRegistry
    ) -> any SplitSource {
        let files = HistoryFiles(history: history, table: table, registry: registry, folders: folders)
        return HistorySource(live: live, files: files)
    }
}
