/// Marks a connector whose sources may use up what they read, as from a queue or a database's replication slot. A
/// cluster that was restored from a backup could take such records away from the original cluster. So these sources do
/// not run in a test restore (`backup restore --test`).
package protocol ConsumingConnector: ConnectorKind {}
