/// A connector whose sources may use up what they read, as from a queue or a replication slot. These sources do not run
/// in a drill, because the original cluster needs the records.
package protocol ConsumingConnector: ConnectorKind {}
