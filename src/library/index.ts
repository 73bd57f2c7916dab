/**
 * Gives a program a client in one line: of a node that runs, or of a peer inside the program.
 *
 * Non-goals: calls (client).
 */
export type * from './codec.js'
export * from './connect.js'
export * from './peer.js'
