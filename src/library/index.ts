/**
 * Gives a program an API client in one call, either for a running node or for a peer embedded in
 * the program.
 *
 * Non-goals: the API calls themselves, which the `client` module implements.
 */

/**
 * Gives a program a client in one line: of a node that runs, or of a peer inside the program.
 *
 * Non-goals: calls (client).
 */
export type * from './codec.js'
export * from './connect.js'
export * from './peer.js'
