/** Re-exports the API's messages as plain types, without their protobuf descriptors. */

export type * from '../wire/api/plain.js'
