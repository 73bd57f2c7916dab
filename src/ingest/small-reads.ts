/**
 * Reads many small files with a single message to a worker thread. Otherwise each file would wake a
 * thread four times, which costs more than storing it.
 */
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import { SerialQueue } from '../base/index.js'
import { localPath } from '../content/index.js'
import type { LocalFile } from './known-files.js'

/**
 * Source code of the worker thread. It is plain JavaScript in a string, because a separate file
 * would have different paths under the test runner and in the bundle. The worker reads the files
 * sequentially into one buffer, requesting one byte more than each file's expected size to detect
 * growth. `O_NONBLOCK` keeps it from blocking on a pipe that has replaced a file.
 */
const WORKER_SOURCE = `
'use strict'
const fs = require('node:fs')
const { parentPort } = require('node:worker_threads')
function isRead({ path, sizeBytes, mtimeNs, ino }, into, at) {
  const name = typeof path === 'string' ? path : Buffer.from(path)
  const file = fs.openSync(name, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK)
  try {
    const length = fs.readSync(file, into, at, sizeBytes + 1, 0)
    const after = fs.fstatSync(file, { bigint: true })
    return length === sizeBytes && after.mtimeNs === mtimeNs && after.ino === ino
  } finally {
    fs.closeSync(file)
  }
}
parentPort.on('message', (files) => {
  const bytes = new Uint8Array(files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 1))
  let end = 0
  const offsets = files.map((file) => {
    const at = end
    end += file.sizeBytes
    try {
      return isRead(file, bytes, at) ? at : undefined
    } catch {}
  })
  parentPort.postMessage({ bytes, offsets }, [bytes.buffer])
})
`

interface Answer {
  bytes: Uint8Array
  offsets: (number | undefined)[]
}

/** Reads batches of small files in a worker thread. Call `close` when done. */
export class SmallReads {
  readonly #queue = new SerialQueue()
  #worker: Worker | undefined
  #isClosed = false

  /**
   * Returns the data of each file. An element is undefined if the file is unreadable or no longer
   * matches its `stats`; read that file individually to find out why. The array is empty if the
   * worker has failed or was closed.
   */
  read(files: readonly LocalFile[]): Promise<(Uint8Array | undefined)[]> {
    return this.#queue.run(() => this.#read(files))
  }

  async #read(files: readonly LocalFile[]): Promise<(Uint8Array | undefined)[]> {
    if (this.#isClosed) return []
    this.#worker ??= new Worker(WORKER_SOURCE, { eval: true, execArgv: [], env: {} })
    const wanted = files.map(({ path, stats: { size, mtimeNs, ino } }) => {
      return { path: localPath(path), sizeBytes: Number(size), mtimeNs, ino }
    })
    this.#worker.postMessage(wanted)
    try {
      const [{ bytes, offsets }] = (await once(this.#worker, 'message')) as [Answer]
      return offsets.map((at, i) =>
        at === undefined ? undefined : bytes.subarray(at, at + wanted[i]!.sizeBytes),
      )
    } catch {
      // The worker has failed.
      this.close()
      return []
    }
  }

  /** Terminates the worker thread. Later reads return an empty array. */
  close(): void {
    this.#isClosed = true
    void this.#worker?.terminate()
  }
}
