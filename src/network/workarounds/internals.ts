/**
 * The only way to reach private members of libp2p. Replacing a method that an update has renamed
 * would have no effect and raise no error, so each workaround first asserts what it relies on.
 */
import { Socket } from 'node:net'
import type { MessageStream } from '@libp2p/interface'
import { DpsError } from '../../base/index.js'

/** The expected `typeof` of each member of `T`. */
type MemberTypes<T> = { [Name in keyof T]-?: 'function' | 'number' | 'object' }

/**
 * Returns `target` as a `T`, after checking that it has every member of `T`.
 *
 * @param what the name of the object, for the error message
 * @throws DpsError INTERNAL if a member is missing or has another type
 */
export function internalsOf<T>(target: unknown, what: string, members: MemberTypes<NoInfer<T>>): T {
  for (const [name, type] of Object.entries(members)) {
    const member: unknown = Object(target)[name]
    if (member === null || typeof member !== type) throw changed(`${what} has no ${type} ${name}`)
  }
  return target as T
}

/**
 * Returns the socket of a connection that has not been upgraded yet, or undefined if it is not a
 * direct TCP connection.
 *
 * @throws DpsError INTERNAL if a direct TCP connection has no socket
 */
export function socketOf(connection: MessageStream): Socket | undefined {
  const { remoteAddr, socket } = connection as { remoteAddr?: object; socket?: unknown }
  if (socket instanceof Socket) return socket
  const addr = String(remoteAddr)
  if (!addr.includes('/tcp/') || addr.includes('/p2p-circuit')) return undefined
  throw changed('a TCP connection has no socket')
}

function changed(problem: string): DpsError {
  return new DpsError('INTERNAL', `this version of libp2p is not supported: ${problem}`)
}
