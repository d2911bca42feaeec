// A cheaper form of `assumeIsolated`, for calls between actors that share a worker's thread.

extension Actor {
    /// Works like `assumeIsolated`, but allocates no closure as long as `body` captures nothing. It is for code that
    /// runs in every epoch.
    @inline(__always)
    nonisolated func onOwnThread<Argument, Value>(
        with argument: Argument, _ body: @escaping (isolated Self, Argument) -> Value
    ) -> Value {
        assertIsolated()
        // SAFETY: isolation is no part of how a function is called, and the caller is on the actor's thread.
        return unsafeBitCast(body, to: ((Self, Argument) -> Value).self)(self, argument)
    }
}
