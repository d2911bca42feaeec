import Cluster
import Testing

@Suite struct ReconnectionTests {
    @Test func aCallWhoseConnectionBreaksRunsOnce() async throws {
        try await TransportFixture.with { fixture in
            let (runs, made) = (Waiting<Bool>(), Waiting<PeerConnection>())
            var routes = TransportRoutes()
            routes.call("/slow") { (_, body) async throws(CallError) in
                runs.add(true)
                _ = await made.wait(for: 3)
                return Task.isCancelled ? [] : body
            }
            let client: ClusterTransport = try fixture.transport("caller", listens: false)
            try await fixture.withPair(routes: routes) { _, _, endpoint in
                async let answer: [UInt8] = Reconnection.call("/slow", [7], within: .ample, once: true) {
                    () async throws(CallError) in
                    let connection: PeerConnection = try await client.connect(to: endpoint, purpose: .control)
                    made.add(connection)
                    return connection
                }
                _ = await runs.wait(for: 1)
                for count in 1...2 { await made.wait(for: count)[count - 1].close(CallError(.unavailable, "cut")) }
                let found: [UInt8] = try await answer
                #expect(found == [7] && runs.values.count == 1)
                await client.shutDown()
            }
        }
    }

    @Test func aRepetitionGetsTheKeptAnswerOrARefusal() async throws {
        try await TransportFixture.with { fixture in
            let runs = Waiting<Bool>()
            var routes = TransportRoutes()
            routes.call("/count") { (_, _) async throws(CallError) in
                runs.add(true)
                return [UInt8(runs.values.count)]
            }
            try await fixture.withPair(
                routes: routes, server: { $0.limits.keptAnswersMax = 2 },
                { _, connection, _ in
                    func call(_ number: Int64, again: Bool) async throws(CallError) -> [UInt8] {
                        let ticket = CallTicket(number: number, isRepetition: again)
                        return try await connection.call("/count", within: .ample, ticket: ticket)
                    }
                    #expect(try await call(1, again: false) == [1])
                    #expect(try await call(1, again: true) == [1])
                    // Its first try comes late.
                    #expect(try await call(2, again: true) == [2])
                    #expect(try await call(2, again: false) == [2])
                    for number in Int64(3)...6 { _ = try await call(number, again: false) }
                    for (number, again) in [(Int64(1), true), (2, false)] {
                        let error = await #expect(throws: CallError.self) { try await call(number, again: again) }
                        #expect(error?.message.contains("may have run") == true)
                    }
                    #expect(runs.values.count == 6)
                })
        }
    }

    @Test func aPeerThatNoLongerListensIsNotTriedAgain() async throws {
        try await TransportFixture.with { fixture in
            let server: ClusterTransport = try fixture.transport("server")
            let client: ClusterTransport = try fixture.transport("client", listens: false)
            let endpoint: Endpoint = try await server.start()
            await server.shutDown()
            let tries = Waiting<Bool>()
            await #expect(throws: CallError.self) {
                try await Reconnection.connection { () async throws(CallError) in
                    tries.add(true)
                    return try await client.connect(to: endpoint, purpose: .control)
                }
            }
            #expect(tries.values.count == 1)
        }
    }
}
