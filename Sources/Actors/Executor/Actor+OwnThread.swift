extension Actor {
    /// Like `assumeIsolated`, for what runs in every epoch. That one allocates a closure for each call. This one does not,
    /// as long as `body` captures nothing.
    @inline(__always)
    nonisolated func onOwnThread<Argument, Value>(
        with argument: Argument, _ body: @escaping (isolated Self, Argument) -> Value
    ) -> Value {
        assertIsolated()
        // SAFETY: isolation is no part of how a function is called, and the caller is on the actor's thread.
        return unsafeBitCast(body, to: ((Self, Argument) -> Value).self)(self, argument)
    }
}
