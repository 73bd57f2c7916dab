/**
 * The source code of a hash worker. It is plain JavaScript in a string, because a separate file
 * would have different paths under the test runner and in a bundle.
 *
 * Each message is an array of jobs. The worker runs them in order and responds with one array of
 * results, containing a digest for each job that produces one and undefined for the others.
 */
export type HashJob =
  | { op: 'digest'; bytes: Uint8Array }
  | { op: 'update'; stream: number; algorithm: HashAlgorithm; bytes: Uint8Array }
  | { op: 'finish'; stream: number }
  | { op: 'drop'; stream: number }

export type HashAlgorithm = 'sha256' | 'md5'

export const HASH_WORKER_SOURCE = `
'use strict'
const { MessageChannel, parentPort } = require('node:worker_threads')
const { createHash } = require('node:crypto')
const streams = new Map()
const closed = new MessageChannel().port1
closed.close()
const digestOf = (hash) => new Uint8Array(hash.digest())
parentPort.on('message', (jobs) => {
  parentPort.postMessage(jobs.map(({ op, bytes, stream, algorithm }) => {
    if (op === 'digest') return digestOf(createHash('sha256').update(bytes))
    if (op === 'update') {
      const hash = streams.get(stream) ?? createHash(algorithm)
      streams.set(stream, hash)
      hash.update(bytes)
      // Frees the bytes at once, as freeMemory does.
      if (bytes.buffer instanceof ArrayBuffer) closed.postMessage(undefined, [bytes.buffer])
      return undefined
    }
    const hash = streams.get(stream)
    streams.delete(stream)
    return op === 'finish' ? digestOf(hash) : undefined
  }))
})
`
