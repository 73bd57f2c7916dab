/** Makes streaming calls awaitable. Awaiting a plain async generator would never start the call. */

import type { Answers } from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'

/**
 * The streaming methods that don't finish on their own. They run until the caller cancels them, or
 * until the user acts on their first response.
 */
const ENDLESS = ['followChanges', 'watchCluster', 'webLogin']

/**
 * Wraps a response stream so that it can be either iterated over or awaited. Awaiting it collects
 * all messages into an array, and rejects for a method that never finishes.
 *
 * @param method the name of the client method
 */
export function awaitable<T>(messages: AsyncIterable<T>, method = ''): Answers<T> {
  let all: Promise<T[]> | undefined
  const run = () => (all ??= collect(messages, method))
  return {
    [Symbol.asyncIterator]: () => messages[Symbol.asyncIterator](),
    // biome-ignore lint/suspicious/noThenProperty: `await` must start the call
    then: (onDone, onError) => run().then(onDone, onError),
    catch: (onError) => run().catch(onError),
    finally: (onEnd) => run().finally(onEnd),
  }
}

async function collect<T>(messages: AsyncIterable<T>, method: string): Promise<T[]> {
  if (ENDLESS.includes(method)) {
    throw new DpsError('INVALID_ARGUMENT', `${method} never finishes on its own: use "for await"`)
  }
  const all: T[] = []
  for await (const message of messages) all.push(message)
  return all
}
