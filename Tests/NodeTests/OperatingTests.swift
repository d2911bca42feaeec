import Actors
import Connectors
import Dataflow
import Foundation
import Testing

@testable import Node

/// What operators see of a node's memory and of what comes in.
@Suite struct OperatingTests {
    @Test func metricsAndStatusTellOfMemoryAndOfWhatIsAppended() async throws {
        try await TestNode.with(memory: MemoryBudget(views: 3 << 30, others: 1 << 30)) { node in
            let pushed = try await node.push("events", "{\"id\":1}\n{\"id\":2}\n{\"id\":3}\n").json
            _ = try await node.sql("INSERT INTO events (id) VALUES (4)")
            let token = try #require(pushed["token"] as? String)
            #expect(try await node.sql("SELECT count(*) AS n FROM all_events", after: token).status == 200)
            let metrics = try await node.send("GET", "/metrics").body.split(separator: "\n")
            #expect(metrics.contains("dataprism_appended_records_total{topic=\"events\"} 4"))
            #expect(metrics.contains("dataprism_memory_limit_bytes{of=\"others\"} \(1 << 30)"))
            for kind in ["queries", "answers", "buffers"] {
                #expect(metrics.contains { $0.hasPrefix("dataprism_memory_kept_bytes{kind=\"\(kind)\"} ") })
            }
            let memory = try await node.send("GET", "/status").json["memory"] as? [String: Any]
            #expect(memory?["viewsMax"] as? Int == 3 << 30)
            #expect((memory?["views"] as? Int ?? 0) > 0)
        }
    }

    /// A client is asked to try again only if there can be room later. Small bodies are taken all the same.
    @Test func aBodyWithoutRoomIsRefused() async throws {
        let memory = MemoryBudget(others: 1 << 20)
        try await TestNode.with(memory: memory) { node in
            let line = "{\"id\":1,\"name\":\"\(String(repeating: "x", count: 1_000))\"}\n"
            let large = try await node.push("events", String(repeating: line, count: 2_000))
            node.expectError(large, 413)
            #expect(large.body.contains("1 MiB"))
            node.expectError(try await node.push("events", String(repeating: "{}\n", count: 30_000)), 413)
            let other = memory.share(.answers)
            other.set(1 << 20)
            let medium = String(repeating: line, count: 400)
            let early = try await node.push("events", medium)
            node.expectError(early, 503)
            #expect(early.headers["retry-after"] != nil)
            #expect(try await node.push("events", line).status == 200)
            other.set(0)
            #expect(try await node.push("events", medium).status == 200)
            // Few bytes that become many take the room of many.
            let packed = gzip(Array(String(repeating: line, count: 2_000).utf8))
            for headers in [["content-encoding": "gzip"], [:]] {
                let refused = try await node.send("POST", "/topics/events/records", headers: headers, body: packed)
                node.expectError(refused, 413)
                #expect(refused.body.contains("1 MiB"), "\(refused.body)")
            }
            #expect(memory.held(.buffers) == 0)
        }
    }

    @Test func unpackingEndsWhereThereIsNoRoom() {
        let packed = gzip([UInt8](repeating: 7, count: 4 << 20))
        var sizes: [Int] = []
        let error = #expect(throws: InflateError.self) {
            _ = try BodyEncoding.gzip.inflate(packed, bytesMax: 8 << 20) { size in
                sizes.append(size)
                return size <= 1 << 20
            }
        }
        #expect(error?.isTooLarge == true)
        #expect(sizes.count > 1 && sizes.dropLast().allSatisfy { $0 <= 1 << 20 })
    }

    @Test func memoryIsDividedBetweenViewsAndOthers() {
        let small = MemoryLimit.budget(1 << 30)
        #expect(small.views + small.others == 1 << 30 && small.views > 2 * small.others)
        #expect(MemoryLimit.budget(1 << 40).others == 2 << 30)
    }
}
