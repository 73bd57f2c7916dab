/** Reads a form that a browser sends (`multipart/form-data`): its fields, and then the bytes of its file. */
import { setImmediate } from 'node:timers/promises'
import type { BusboyInstance } from '@fastify/busboy'
import { S3Error } from './errors.js'

/** All fields before the file together. */
const FIELDS_BYTES_MAX = 64 * 1024
const FIELDS_MAX = 100
/** More bytes than this that belong to no file are not read. */
const OTHER_BYTES_MAX = 2 * FIELDS_BYTES_MAX

export interface FormStart {
  /** The fields before the file, by their names in lower case. */
  fields: ReadonlyMap<string, string>
  /** The name that the file has on the machine of the client. */
  fileName: string
  /** Throws S3Error if the form ends within the file. */
  file: AsyncIterable<Uint8Array>
}

/** Reads up to the file. @throws S3Error if there is none, or the fields are too long, too many or repeated */
export async function readFormStart(
  source: AsyncIterable<Uint8Array>,
  contentType: string,
): Promise<FormStart> {
  const { Busboy } = (await import('@fastify/busboy')).default
  let parser: BusboyInstance
  try {
    parser = new Busboy({
      headers: { 'content-type': contentType },
      // As at AWS, the name decides. Some programs give each field the name of a file.
      isPartAFile: (name) => name?.toLowerCase() === 'file',
      limits: { fieldSize: FIELDS_BYTES_MAX, parts: FIELDS_MAX + 1, files: 1 },
    })
  } catch (cause) {
    throw malformed(cause)
  }
  return new FormReader(source, parser).start()
}

/** Gives the parser one piece at a time, and only when more is needed. It never waits for an event of the parser. */
class FormReader {
  readonly #source: AsyncIterator<Uint8Array>
  readonly #parser: BusboyInstance
  readonly #fields = new Map<string, string>()
  #fieldsBytes = 0
  #fileName: string | undefined
  readonly #filePieces: Uint8Array[] = []
  #isFileWhole = false
  /** Received since the last bytes of the file. */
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
    // Everything after the file is ignored. It is read, so that the client can use the connection again.
    while (this.#otherBytes <= OTHER_BYTES_MAX && !this.#hasEnded) await this.#receive()
  }

  async #parseMore(): Promise<void> {
    if (this.#hasEnded || this.#otherBytes > OTHER_BYTES_MAX) throw malformed()
    const piece = await this.#receive()
    if (piece !== undefined) this.#parser.write(piece)
    // The parser's streams have passed everything on before the next turn of the event loop.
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
