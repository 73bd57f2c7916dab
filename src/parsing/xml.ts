/**
 * The XML parser used for S3, WebDAV and home routers. It wraps `sax`, which is loaded when the
 * first document is parsed.
 */
import { setImmediate } from 'node:timers/promises'
import { DpsError, SerialQueue } from '../base/index.js'

/** An XML element. Element and attribute names keep their namespace prefixes. */
export interface XmlTag {
  readonly name: string
  readonly attributes: Readonly<Record<string, string>>
  /** Child elements and text, in document order. Whitespace is preserved. */
  readonly children: (XmlTag | string)[]
}

const DEPTH_MAX = 32
/**
 * Maximum combined number of elements and attributes in a document. It is enough for a multipart
 * upload with 10,000 parts, each with several checksums.
 */
const NAMES_MAX = 100_000
/**
 * Number of characters to parse before yielding to the event loop. Parsing this many takes a few
 * milliseconds.
 */
const PIECE_CHARACTERS = 32 * 1024
/**
 * Serializes the parsing of long documents, so that only one partially built tree is in memory at a
 * time.
 */
const longDocuments = new SerialQueue()

/**
 * Parses an XML 1.0 document and returns its root element. Document type declarations are rejected,
 * so a document can't define entities. The caller must limit the length of `text`.
 *
 * @param isLenient whether to parse documents that aren't well-formed, on a best-effort basis
 * @throws INVALID_ARGUMENT if the document is malformed, has a document type declaration, is nested
 *   32 elements deep, or has more than 100,000 elements and attributes
 */
export function parseXmlTree(text: string, { isLenient = false } = {}): Promise<XmlTag> {
  // Normalize line endings, as required by XML 1.0, section 2.11.
  const parse = () => treeOf(text.replace(/\r\n?/g, '\n'), isLenient)
  return text.length > PIECE_CHARACTERS ? longDocuments.run(parse) : parse()
}

async function treeOf(text: string, isLenient: boolean): Promise<XmlTag> {
  const parser = (await import('sax')).default.parser(true, { position: false })
  const document: XmlTag = { name: '', attributes: {}, children: [] }
  const open = [document]
  let names = 0
  const count = () => {
    if (++names > NAMES_MAX) throw invalid('has too many elements')
  }
  parser.ENTITIES = REFERENCES
  parser.onerror = (cause) => {
    if (!isLenient) throw invalid('is not well-formed', cause)
    parser.resume()
  }
  parser.ondoctype = parser.onsgmldeclaration = () => {
    throw invalid('must not have a document type declaration')
  }
  parser.onattribute = count
  parser.onopentag = ({ name, attributes }) => {
    count()
    const tag = { name, attributes: attributes as XmlTag['attributes'], children: [] }
    open.at(-1)!.children.push(tag)
    if (open.push(tag) > DEPTH_MAX) throw invalid('is nested too deeply')
  }
  parser.onclosetag = () => void open.pop()
  parser.ontext = parser.oncdata = (piece) => {
    const { children } = open.at(-1)!
    const before = typeof children.at(-1) === 'string' ? children.pop() : ''
    children.push(before + piece)
  }
  for (let at = 0; at < text.length; at += PIECE_CHARACTERS) {
    if (at > 0) await setImmediate()
    parser.write(text.slice(at, at + PIECE_CHARACTERS))
  }
  parser.close()
  const [root, second] = document.children.filter((child) => typeof child !== 'string')
  if (root === undefined || second !== undefined)
    throw invalid('must have exactly one root element')
  return root
}

/**
 * The entity table: the predefined entities, plus numeric references to control characters. XML 1.0
 * forbids most of those references, but S3 keys may contain control characters, and clients encode
 * them this way.
 */
const REFERENCES: Record<string, string> = Object.create(null)
Object.assign(REFERENCES, { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" })
for (let code = 1; code < 32; code++) {
  for (const digits of [1, 2, 4]) {
    REFERENCES[`#${code.toString(10).padStart(digits, '0')}`] = String.fromCharCode(code)
    REFERENCES[`#x${code.toString(16).padStart(digits, '0')}`] = String.fromCharCode(code)
  }
}

function invalid(why: string, cause?: unknown): DpsError {
  return new DpsError('INVALID_ARGUMENT', `the XML ${why}`, { cause })
}
