/** A program that accesses files on behalf of a test. */
import { type ChildProcess, spawn } from 'node:child_process'
import { constants } from 'node:fs'
import { cleanUp } from './temp.js'

const SCRIPT = `
const fs = require('node:fs')
process.on('message', ({ id, name, args }) =>
  fs[name](...args, (error, ...results) =>
    process.send({ id, results, error: error && { code: error.code, message: error.message } })))`

interface Response {
  id: number
  results: unknown[]
  error?: { code: string; message: string }
}

/**
 * Runs functions of `node:fs` in a child process, until the end of the test.
 *
 * A test that restarts a mount's node must not open files on that mount itself. Starting a process
 * closes the inherited descriptors, and that `close` may wait for the node that is being started.
 */
export class FileProgram {
  readonly #child: ChildProcess
  readonly #calls = new Map<number, (response: Response) => void>()
  #lastId = 0

  constructor() {
    this.#child = spawn(process.execPath, ['-e', SCRIPT], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      serialization: 'advanced',
    })
    this.#child.on('message', (response: Response) => this.#calls.get(response.id)!(response))
    cleanUp(() => void this.#child.kill('SIGKILL'))
  }

  /** Opens a file for reads that bypass the kernel's page cache, and returns its descriptor. */
  async openUncached(path: string): Promise<number> {
    return (await this.#call('open', path, constants.O_RDONLY | constants.O_DIRECT))[0] as number
  }

  /** Creates a file, and returns its descriptor. */
  async create(path: string): Promise<number> {
    return (await this.#call('open', path, 'w'))[0] as number
  }

  /** Reads up to `length` bytes at `offset`. */
  async read(fd: number, offset: number, length: number): Promise<Buffer> {
    const [count, bytes] = await this.#call('read', fd, Buffer.alloc(length), 0, length, offset)
    return (bytes as Buffer).subarray(0, count as number)
  }

  /** Checks whether a file exists. Throws for any error other than ENOENT. */
  exists(path: string): Promise<boolean> {
    return this.#call('access', path).then(
      () => true,
      (error) => (error.code === 'ENOENT' ? false : Promise.reject(error)),
    )
  }

  /** Reads a whole file. */
  async readFile(path: string): Promise<Buffer> {
    return (await this.#call('readFile', path))[0] as Buffer
  }

  /** Writes a whole file without syncing it. A file that is given by its path is also closed. */
  async writeFile(file: string | number, bytes: Buffer): Promise<void> {
    await this.#call('writeFile', file, bytes)
  }

  /** Closes a descriptor. */
  async close(fd: number): Promise<void> {
    await this.#call('close', fd)
  }

  async #call(name: string, ...args: unknown[]): Promise<unknown[]> {
    const id = ++this.#lastId
    const { results, error } = await new Promise<Response>((resolve, reject) => {
      this.#calls.set(id, resolve)
      this.#child.send({ id, name, args }, (error) => error && reject(error))
    }).finally(() => this.#calls.delete(id))
    if (error) throw Object.assign(new Error(error.message), error)
    return results
  }
}
