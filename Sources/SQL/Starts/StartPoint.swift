package import Dataflow

/// The point of the log from which the views of a release hold, if their user has chosen `from-now`.
package struct StartPoint: Sendable {
    package var offsets: [StartOffsets]
}

/// What a release says about the starts of the one view that is being compiled.
struct StartOrder: Sendable {
    /// The starts that the view has already.
    var kept: [ViewStart]
}
