import Foundation
import Log
import Testing

@testable import Commands
@testable import Node

/// A data directory and the log that it belongs to: an empty or another log in its place is refused, not taken for a new one.
@Suite(.serialized) struct KnownLogTests {
    private struct Location {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"

        func settings(_ log: String, isClustered: Bool) throws -> NodeSettings {
            var settings = TestNode.settings(path)
            settings.log = .embedded(directory: path + "/" + log)
            if isClustered { settings.cluster = try ClusterSettings(.init(name: "a", listen: "127.0.0.1:1")) }
            return settings
        }

        /// What a start does with the log.
        func open(_ settings: NodeSettings) async throws {
            let known = KnownLog(try DataDirectory(path))
            try known.checkThere(settings)
            let log = try EmbeddedLog(directory: settings.log.place)
            try await known.check(log, settings)
            await log.close()
        }

        func expectRefusal(_ settings: NodeSettings, _ words: String) async {
            let error = await #expect(throws: ConfigurationFailure.self) { try await open(settings) }
            for part in [words, "backup restore", "delete \(path)/log-id"] {
                #expect(error?.description.contains(part) == true, "\(String(describing: error))")
            }
        }

        func remove(_ name: String = "") throws { try FileManager.default.removeItem(atPath: path + "/" + name) }
    }

    @Test(arguments: [false, true]) func anEmptyLogInPlaceOfTheKnownOneIsRefused(isClustered: Bool) async throws {
        let place = Location()
        defer { do { try place.remove() } catch { Issue.record("\(error)") } }
        let settings = try place.settings("log", isClustered: isClustered)
        try await place.open(settings)
        try await place.open(settings)
        try place.remove("log")
        await place.expectRefusal(settings, "there is no log in \(settings.log.place)")
        #expect(!FileManager.default.fileExists(atPath: settings.log.place), "a new one was made")
        // Another process has made one.
        await (try EmbeddedLog(directory: settings.log.place)).close()
        await place.expectRefusal(settings, "is empty")
        try place.remove("log-id")
        try await place.open(settings)
    }

    @Test func aNodeOfAClusterIsNotGivenToAnotherLog() async throws {
        let place = Location()
        defer { do { try place.remove() } catch { Issue.record("\(error)") } }
        try await place.open(place.settings("log", isClustered: true))
        let other = try EmbeddedLog(directory: place.path + "/other")
        try await other.createTopic("t", TopicConfiguration(partitions: 1))
        await other.close()
        await place.expectRefusal(try place.settings("other", isClustered: true), "is a different one")
        // One that is alone may be.
        try await place.open(place.settings("other", isClustered: false))
        // A backup that has come back is the same log, wherever it is.
        try LogCopy(in: place.path + "/restored").publish(try LogSource(directory: place.path + "/other").cut())
        try await place.open(place.settings("restored", isClustered: true))
    }
}
