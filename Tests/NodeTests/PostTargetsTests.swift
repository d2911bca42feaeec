import Actors
import Connectors
import Testing

/// Where sinks may post to, as a function of names and addresses: nothing is sent.
@Suite struct PostTargetsTests {
    private static func mapped(_ address: [UInt8]) -> [UInt8] {
        Array(repeating: 0, count: 10) + [0xFF, 0xFF] + address
    }

    @Test func byDefaultAllButTheMachineOfANodeThatServesOthers() throws {
        let own = PostTargets.standard
        let open = try PostTargets([], servesOthers: true)
        let loopback: [[UInt8]] = [
            [127, 0, 0, 1], [127, 9, 9, 9], Array(repeating: 0, count: 15) + [1], Self.mapped([127, 0, 0, 1]),
        ]
        for address in loopback {
            #expect(own.refusal(of: address) == nil)
            #expect(open.refusal(of: address) != nil)
        }
        let elsewhere: [[UInt8]] = [
            [192, 0, 2, 7], [10, 0, 0, 7], [0x20, 1, 0x0D, 0xB8] + Array(repeating: 0, count: 12),
        ]
        for address in elsewhere { #expect(own.refusal(of: address) == nil && open.refusal(of: address) == nil) }
        let local: [[UInt8]] = [
            [169, 254, 1, 2], Self.mapped([169, 254, 1, 2]), [0xFE, 0x80] + Array(repeating: 1, count: 14),
        ]
        for address in local { #expect(own.refusal(of: address) != nil && open.refusal(of: address) != nil) }
        #expect(own.isNamed("example.com", port: 80) == false)
    }

    @Test func whoNamesServersAllowsNoOthers() throws {
        let targets = try PostTargets(["Hooks.example.com", "localhost:8080"], servesOthers: true)
        #expect(targets.isNamed("hooks.example.com", port: 443) == true)
        #expect(targets.isNamed("localhost", port: 8080) == true)
        #expect(targets.isNamed("localhost", port: 80) == nil)
        #expect(targets.isNamed("example.com", port: 443) == nil)
        let address = try PostTargets(["[2001:DB8::7]:8080"], servesOthers: true)
        #expect(address.isNamed("2001:db8::7", port: 8080) == true)
        #expect(address.isNamed("2001:db8::7", port: 80) == nil)
        #expect(throws: ConnectorError.self) { try PostTargets(["http://example.com"], servesOthers: false) }
    }
}
