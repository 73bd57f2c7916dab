/**
 * Parses a `multipart/form-data` body sent by a browser: first the form fields, then the data of
 * the file.
 */
import { setImmediate } from 'node:timers/promises'
import type { BusboyInstance } from '@fastify/busboy'
import { S3Error } from './errors.js'

/** Maximum total size, in bytes, of the fields before the file. */
const FIELDS_BYTES_MAX = 64 * 1024
const FIELDS_MAX = 100
/**
 * Maximum number of bytes to read outside the file data. The limit applies separately before and
 * after the file.
 */
const OTHER_BYTES_MAX = 2 * FIELDS_BYTES_MAX

export interface FormStart {
  /** The fields that precede the file, keyed by lower-case name. */
  fields: ReadonlyMap<string, string>
  /** The name of the file on the client's machine. */
  fileName: string
  /** The file data. Iterating throws an S3Error if the form ends in the middle of the file. */
  file: AsyncIterable<Uint8Array>
}

/**
 * Reads a form up to the start of its file.
 * @throws S3Error if there is no file, or if the fields are too long, too numerous or duplicated
 */
export async function readFormStart(
  source: AsyncIterable<Uint8Array>,
  contentType: string,
): Promise<FormStart> {
  const { Busboy } = (await import('@fastify/busboy')).default
  let parser: BusboyInstance
  try {
    parser = new Busboy({
      headers: { 'content-type': contentType },
      // As on AWS, the field name determines which part is the file. Some clients give every field
      // a file name.
      isPartAFile: (name) => name?.toLowerCase() === 'file',
      limits: { fieldSize: FIELDS_BYTES_MAX, parts: FIELDS_MAX + 1, files: 1 },
    })
  } catch (cause) {
    throw malformed(cause)
  }
  return new FormReader(source, parser).start()
}

/**
 * Feeds the parser one piece at a time, and only when more input is needed. It never waits for a
 * parser event.
 */
class FormReader {
  readonly #source: AsyncIterator<Uint8Array>
  readonly #parser: BusboyInstance
  readonly #fields = new Map<string, string>()
  #fieldsBytes = 0
  #fileName: string | undefined
  readonly #filePieces: Uint8Array[] = []
  #isFileWhole = false
  /** Number of bytes received since the most recent file data. */
  #otherBytes = 0
  #hasEnded = false
  #error: S3Error | undefined

  constructor(source: AsyncIterable<Uint8Array>, parser: BusboyInstance) {
    this.#source = source[Symbol.asyncIterator]()
    this.#parser = parser
    parser.on('error', (cause) => this.#fail(cause))
    parser.on('field', (name, value, _, isTruncated) => {
      if (this.#fileName !== undefined) return
      if (name === undefined || isTruncated) this.#fail()
      else this.#addField(name.toLowerCase(), value)
    })
    parser.on('file', (_, file, fileName) => {
      this.#fileName = fileName ?? ''
      file.on('error', (cause) => this.#fail(cause))
      file.on('data', (piece: Buffer) => {
        this.#filePieces.push(piece)
        this.#otherBytes = 0
      })
      file.on('end', () => {
        this.#isFileWhole = true
      })
    })
  }

  async start(): Promise<FormStart> {
    while (this.#fileName === undefined) await this.#parseMore()
    return { fields: this.#fields, fileName: this.#fileName, file: this.#file() }
  }

  #addField(name: string, value: string): void {
    this.#fieldsBytes += Buffer.byteLength(name + value)
    if (this.#fieldsBytes > FIELDS_BYTES_MAX || this.#fields.has(name)) this.#fail()
    this.#fields.set(name, value)
  }

  async *#file(): AsyncGenerator<Uint8Array> {
    for (;;) {
      yield* this.#filePieces.splice(0)
      if (this.#isFileWhole) break
      await this.#parseMore()
    }
    // Everything after the file is ignored, but it is still drained so that the client can reuse
    // the connection.
    while (this.#otherBytes <= OTHER_BYTES_MAX && !this.#hasEnded) await this.#receive()
  }

  async #parseMore(): Promise<void> {
    if (this.#hasEnded || this.#otherBytes > OTHER_BYTES_MAX) throw malformed()
    const piece = await this.#receive()
    if (piece !== undefined) this.#parser.write(piece)
    // The parser's streams emit all their output before the next turn of the event loop.
    await setImmediate()
    if (this.#error !== undefined) throw this.#error
  }

  async #receive(): Promise<Uint8Array | undefined> {
    const { value, done = false } = await this.#source.next()
    this.#hasEnded = done
    if (done) return undefined
    this.#otherBytes += value.byteLength
    return value
  }

  #fail(cause?: unknown): void {
    this.#error ??= malformed(cause)
  }
}

function malformed(cause?: unknown): S3Error {
  return new S3Error('MalformedPOSTRequest', undefined, { cause })
}
