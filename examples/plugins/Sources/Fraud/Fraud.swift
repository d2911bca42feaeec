import DataprismKit

/// Thieves try a stolen card with a tiny payment, and then make a large one. After an alert, the card is blocked until
/// it has rested for ten minutes.
struct Fraud: Processor {
    static let name = "fraud"
    static let help: String? = "Finds a large payment that follows a tiny one within a minute."

    struct Input {
        var amount: Double
    }

    /// A card without a state is not suspected.
    enum State: Codable, Equatable {
        case probed
        case blocked(total: Double)
    }

    struct Output: Equatable {
        var event: String
        var amount: Double
    }

    func process(_ payment: Input, state: inout State?, context: inout Context) throws {
        guard payment.amount >= 0 else { throw PluginError("the amount is negative") }
        context.cancelTimers()
        switch state {
        case .blocked(let total):
            state = .blocked(total: total + payment.amount)
            context.setTimer(after: .seconds(600))
        case .probed where payment.amount > 500:
            context.emit(Output(event: "alert", amount: payment.amount))
            state = .blocked(total: payment.amount)
            context.setTimer(after: .seconds(600))
        case _ where payment.amount < 1:
            state = .probed
            context.setTimer(after: .seconds(60))
        default:
            state = nil
        }
    }

    func timerFired(state: inout State?, context: inout Context) {
        if case .blocked(let total) = state { context.emit(Output(event: "released", amount: total)) }
        state = nil
    }
}

@_cdecl("dataprism_plugin")
public func plugin() -> UnsafeRawPointer {
    Plugin("fraud") { Fraud() }.export()
}
