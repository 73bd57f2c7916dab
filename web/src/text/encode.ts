/** Encodes edited text in its file's format, and never substitutes a character. */
import { createSinglebyteEncoder } from '@exodus/bytes/single-byte.js'
import { utf8fromString } from '@exodus/bytes/utf8.js'
import { utf16fromString } from '@exodus/bytes/utf16.js'
import { decodeAs, type TextFormat } from './decode'

type Encode = (text: string) => Uint8Array<ArrayBuffer>

const MULTI_BYTE = ['big5', 'euc-jp', 'euc-kr', 'gb18030', 'gbk', 'iso-2022-jp', 'shift_jis']

/** Encodes text in one format. */
export class FormatEncoder {
  readonly format: TextFormat
  readonly #encode: Encode

  private constructor(format: TextFormat, encode: Encode) {
    this.format = format
    this.#encode = encode
  }

  /** Creates an encoder. The tables of East Asian encodings are large, and loaded on demand. */
  static async load(format: TextFormat): Promise<FormatEncoder> {
    return new FormatEncoder(format, await encodeOf(format.encoding))
  }

  /** Returns the file's bytes, or undefined if they would not decode to the same text. */
  bytesOf(text: string): Uint8Array<ArrayBuffer> | undefined {
    const marked = this.format.hasBom ? `\ufeff${text}` : text
    try {
      const bytes = this.#encode(marked)
      return decodeAs(bytes, this.format.encoding) === marked ? bytes : undefined
    } catch {
      return undefined
    }
  }

  /** Returns the first character of a text that the encoding can't store. */
  firstUnsupported(text: string): string | undefined {
    return [...new Set(text)].find((character) => this.bytesOf(character) === undefined)
  }
}

async function encodeOf(encoding: string): Promise<Encode> {
  if (encoding === 'utf-8') return (text) => utf8fromString(text)
  if (encoding === 'utf-16le') return (text) => utf16fromString(text, 'uint8-le')
  if (encoding === 'utf-16be') return (text) => utf16fromString(text, 'uint8-be')
  if (!MULTI_BYTE.includes(encoding)) return createSinglebyteEncoder(encoding)
  return (await import('@exodus/bytes/multi-byte.js')).createMultibyteEncoder(encoding)
}
