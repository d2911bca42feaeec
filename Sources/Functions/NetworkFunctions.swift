/// Implements PostgreSQL's functions and operators for IP addresses and networks (`inet` and `cidr`): casts, sort keys,
/// parts such as `host` and `netmask`, containment tests such as `<<`, and address arithmetic.
///
/// At run time, an address is a plain text such as `10.0.0.0/8`, so the argument types cannot select a function. The
/// functions therefore have internal names, like `network_within`. The binder, the stage of the SQL compiler that still
/// knows the declared types, translates the user's calls into these names.
package enum NetworkFunctions {
    /// The keys of these functions begin with this prefix.
    package static let prefix: String = "network_"

    static let all: [ScalarFunction] =
        forms + forms.map(ModifierFunctions.array) + parts + tests + quantifiedTests + arithmetic

    private static func text(
        _ name: String, _ arguments: [DataType] = [.text],
        _ body: @escaping @Sendable (ArgumentRow) throws(RowFailure) -> String
    ) -> ScalarFunction {
        RowKernels.bytes(prefix + name, arguments, "") { (row, out) throws(RowFailure) in
            out.append(Array(try body(row).utf8))
        }
    }

    /// Makes a function that returns an address. `body` gets the first argument, already parsed, and the whole row.
    private static func address(
        _ name: String, _ more: DataType..., isNetwork: Bool = false,
        body: @escaping @Sendable (NetworkAddress, ArgumentRow) throws(RowFailure) -> NetworkAddress
    ) -> ScalarFunction {
        text(name, [.text] + more) { row throws(RowFailure) in
            let result: NetworkAddress = try body(try row.address(0), row)
            return (isNetwork ? result.network : result).text(showsLength: isNetwork)
        }
    }

    private static func test(_ name: String, _ body: @escaping @Sendable (NetworkAddress, NetworkAddress) -> Bool)
        -> ScalarFunction
    {
        RowKernels.value(prefix + name, [.text, .text], .boolean, "") { (row) throws(RowFailure) -> UInt8? in
            body(try row.address(0), try row.address(1)) ? 1 : 0
        }
    }

    private static let forms: [ScalarFunction] = [
        address("inet") { own, _ in own },
        text("cidr") { row throws(RowFailure) in
            try NetworkAddress(parsing: row.text(0), isNetwork: true).text(showsLength: true)
        },
        address("network", isNetwork: true) { own, _ in own },
        text("text") { row throws(RowFailure) in try row.address(0).text(showsLength: true) },
        // A sort key: a text that sorts in the order of addresses. The original text follows it after a blank.
        text("rank") { row throws(RowFailure) in
            let own: NetworkAddress = try row.address(0)
            let bytes: [UInt8] = [UInt8(own.width)] + own.network.bytes + [UInt8(own.length)] + own.bytes
            return String(
                decoding: bytes.flatMap { [0x41 + $0 >> 4, 0x41 + $0 & 15] } + [0x20] + row.text(0), as: UTF8.self)
        },
    ]

    private static let parts: [ScalarFunction] = [
        text("host") { row throws(RowFailure) in try row.address(0).host },
        text("abbrev") { row throws(RowFailure) in
            let own: NetworkAddress = try row.address(0)
            guard own.width == 32 else { return own.text(showsLength: true) }
            return own.bytes.prefix(max(1, (own.length + 7) / 8)).map { String($0) }.joined(separator: ".")
                + "/\(own.length)"
        },
        address("broadcast") { own, _ in own.with(bits: own.bits | own.hostBits) },
        address("netmask") { own, _ in own.with(bits: ~own.hostBits, length: own.width) },
        address("hostmask") { own, _ in own.with(bits: own.hostBits, length: own.width) },
        address("resize", .integer, body: resized), address("subnet", .integer, isNetwork: true, body: resized),
        address("merge", .text, isNetwork: true) { own, row throws(RowFailure) in
            let other: NetworkAddress = try row.address(1, like: own)
            let same: Int = (own.bits ^ other.bits).leadingZeroBitCount - (128 - own.width)
            return own.with(length: min(own.length, other.length, same))
        },
        RowKernels.value(prefix + "masklen", [.text], .integer, "") { (row) throws(RowFailure) -> Int32? in
            Int32(try row.address(0).length)
        },
        RowKernels.value(prefix + "family", [.text], .integer, "") { (row) throws(RowFailure) -> Int32? in
            try row.address(0).width == 32 ? 4 : 6
        },
    ]

    @Sendable private static func resized(_ own: NetworkAddress, _ row: ArgumentRow) throws(RowFailure)
        -> NetworkAddress
    {
        guard (-1...own.width).contains(row.integer(1)) else {
            throw RowFailure(.invalidParameterValue, "invalid mask length: \(row.integer(1))")
        }
        return own.with(length: row.integer(1) < 0 ? own.width : row.integer(1))
    }

    private static let tests: [ScalarFunction] = [
        test("within") { $1.contains($0) }, test("contains") { $0.contains($1) },
        test("below") { $1.contains($0) && $1.length < $0.length },
        test("above") { $0.contains($1) && $0.length < $1.length },
        test("overlaps") { $0.contains($1) || $1.contains($0) }, test("same_family") { $0.width == $1.width },
    ]

    /// The variants of ``tests`` for an operator with ANY or ALL, which compare an address with each element of an
    /// array.
    private static let quantifiedTests: [ScalarFunction] = tests.filter { $0.name != prefix + "same_family" }.flatMap {
        test in
        [false, true].map { isAll in
            ArrayQuantifiers.quantified(
                ArrayQuantifiers.name(test.name, isAll: isAll), [.text, .array(of: .text)], test, isAll)
        }
    }

    private static let outOfRange = RowFailure(.numericValueOutOfRange, "result is out of range")

    private static func moved(_ own: NetworkAddress, by step: Int128) throws(RowFailure) -> NetworkAddress {
        guard step.magnitude <= (step < 0 ? own.bits : own.allBits - own.bits) else { throw outOfRange }
        return own.with(bits: own.bits &+ UInt128(truncatingIfNeeded: step))
    }

    private static let arithmetic: [ScalarFunction] = [
        address("not") { own, _ in own.with(bits: ~own.bits) },
        address("and", .text) { own, row throws(RowFailure) in
            let other: NetworkAddress = try row.address(1, like: own)
            return own.with(bits: own.bits & other.bits, length: max(own.length, other.length))
        },
        address("or", .text) { own, row throws(RowFailure) in
            let other: NetworkAddress = try row.address(1, like: own)
            return own.with(bits: own.bits | other.bits, length: max(own.length, other.length))
        },
        address("plus", .bigint) { own, row throws(RowFailure) in try moved(own, by: Int128(row.bigint(1))) },
        address("minus", .bigint) { own, row throws(RowFailure) in try moved(own, by: -Int128(row.bigint(1))) },
        RowKernels.value(prefix + "distance", [.text, .text], .bigint, "") { (row) throws(RowFailure) -> Int64? in
            let own: NetworkAddress = try row.address(0)
            let difference = Int128(truncatingIfNeeded: own.bits &- (try row.address(1, like: own)).bits)
            guard let result = Int64(exactly: difference) else { throw outOfRange }
            return result
        },
    ]
}

extension ArgumentRow {
    fileprivate func address(_ argument: Int, like other: NetworkAddress? = nil) throws(RowFailure) -> NetworkAddress {
        let own = try NetworkAddress(parsing: text(argument))
        guard own.width == other?.width ?? own.width else {
            throw RowFailure(.invalidParameterValue, "cannot combine an IPv4 address with an IPv6 address")
        }
        return own
    }
}
