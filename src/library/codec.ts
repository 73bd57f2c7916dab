/** Re-exports the API's messages as plain types, without their protobuf descriptors. */

/** The messages of the API as plain types, without the descriptors of protobuf. */
export type * from '../wire/api/plain.js'
