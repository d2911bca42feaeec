/// SQL's `to_char` and `to_number` write and read numbers by a template such as `999D99S`, where `9` is a digit, `D`
/// the decimal point and `S` the sign. This type checks that a template's patterns may be combined, and holds the digit
/// counts and flags that they imply (PostgreSQL's NUMDesc). ``NumberFormatter`` and ``NumberReader`` work from it.
struct NumberTemplate {
    enum SignPosition { case none, before, after }

    var nodes: [TemplateNode]
    /// The number of digits before the point, after the point, and after the pattern `V`, which multiplies by a power
    /// of ten.
    var integerDigits = 0
    var fractionDigits = 0
    var shiftDigits = 0
    var sign = SignPosition.none
    /// Digits before the point that come before S.
    var digitsBeforeSign = 0
    /// The digits between which zeros are shown.
    var zeroStart = 0
    var zeroEnd = 0
    var hasPoint = false
    var hasZero = false
    var isBlank = false
    var isFillMode = false
    var hasSign = false
    var hasBracket = false
    var hasMinus = false
    var hasPlus = false
    var isRoman = false
    var hasShift = false
    var isScientific = false

    init(_ nodes: [TemplateNode]) throws(RowFailure) {
        self.nodes = nodes
        for node in nodes where node.kind == .pattern { try add(node.name.uppercased()) }
    }

    private func wrong(_ message: String) -> RowFailure { RowFailure(.syntaxError, message) }

    private mutating func add(_ pattern: String) throws(RowFailure) {
        if isScientific, pattern != "EEEE" { throw wrong("\"EEEE\" must be the last pattern used") }
        switch pattern {
        case "9", "0": try addDigit(pattern)
        case "B":
            if integerDigits == 0, fractionDigits == 0, !hasZero { isBlank = true }
        case "D", ".":
            if hasPoint { throw wrong("multiple decimal points") }
            if hasShift { throw wrong("cannot use \"V\" and decimal point together") }
            hasPoint = true
        case "FM": isFillMode = true
        case "V":
            if hasPoint { throw wrong("cannot use \"V\" and decimal point together") }
            hasShift = true
        case "RN": isRoman = true
        case "EEEE":
            if isScientific { throw wrong("cannot use \"EEEE\" twice") }
            if isBlank || isFillMode || hasSign || hasBracket || hasMinus || hasPlus || isRoman || hasShift {
                throw wrong("\"EEEE\" is incompatible with other formats")
            }
            isScientific = true
        default: try addSign(pattern)
        }
    }

    private mutating func addDigit(_ pattern: String) throws(RowFailure) {
        if hasBracket { throw wrong("\"\(pattern)\" must be ahead of \"PR\"") }
        if pattern == "9" {
            if hasShift {
                shiftDigits += 1
            } else if hasPoint {
                fractionDigits += 1
            } else {
                integerDigits += 1
            }
            return
        }
        if !hasZero, !hasPoint {
            hasZero = true
            zeroStart = integerDigits + 1
        }
        if hasPoint { fractionDigits += 1 } else { integerDigits += 1 }
        zeroEnd = integerDigits + fractionDigits
    }

    private mutating func addSign(_ pattern: String) throws(RowFailure) {
        switch pattern {
        case "S":
            if hasSign { throw wrong("cannot use \"S\" twice") }
            if hasPlus || hasMinus || hasBracket {
                throw wrong("cannot use \"S\" and \"PL\"/\"MI\"/\"SG\"/\"PR\" together")
            }
            hasSign = true
            if !hasPoint {
                sign = .before
                digitsBeforeSign = integerDigits
            } else if sign == .none {
                sign = .after
            }
        case "MI", "PL", "SG":
            if hasSign { throw wrong("cannot use \"S\" and \"\(pattern)\" together") }
            if pattern != "PL" { hasMinus = true }
            if pattern != "MI" { hasPlus = true }
        case "PR":
            if hasSign || hasPlus || hasMinus {
                throw wrong("cannot use \"PR\" and \"S\"/\"PL\"/\"MI\"/\"SG\" together")
            }
            hasBracket = true
        default: break
        }
    }
}

/// Keeps the number template that was read last.
struct NumberTemplateCache {
    private var text: [UInt8]?
    private var template: NumberTemplate?

    mutating func template(_ bytes: TextKernels.Bytes) throws(RowFailure) -> NumberTemplate {
        if let text, let template, text.elementsEqual(bytes) { return template }
        let made = try NumberTemplate(TemplateNode.parse(bytes, .number))
        (text, template) = (Array(bytes), made)
        return made
    }
}
