/**
 * Gives a program an API client in one call, either for a running node or for a peer embedded in
 * the program.
 *
 * Non-goals: the API calls themselves, which the `client` module implements.
 */

export type * from './codec.js'
export * from './connect.js'
export * from './peer.js'
