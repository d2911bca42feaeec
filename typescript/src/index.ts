export {Client} from './client.js';
export type {ClientOptions, QueryOptions} from './client.js';
export {DataprismError} from './protocol.js';
export type {LiveQuery, Snapshot, Status} from './query.js';
