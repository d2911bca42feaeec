/// A connector whose sources may use up what they read, as from a queue or a slot. They do not run in a drill, because
/// its original needs these records.
package protocol ConsumingConnector: ConnectorKind {}
