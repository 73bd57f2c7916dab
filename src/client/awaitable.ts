/** Lets `await` run a call that answers with a stream. A bare generator would never start. */
import { DpsError } from '../base/index.js'
import type { Answers } from '../contract/index.js'

/** Methods that go on until their caller, or a person with their first answer, ends them. */
const ENDLESS = ['followChanges', 'watchCluster', 'webLogin']

/** @param method its name in the client */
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
    throw new DpsError('INVALID_ARGUMENT', `${method} doesn't end by itself: use "for await"`)
  }
  const all: T[] = []
  for await (const message of messages) all.push(message)
  return all
}
