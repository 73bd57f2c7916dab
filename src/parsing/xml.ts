/** The one reader of XML: for S3, WebDAV and home routers. Its parser, `sax`, is loaded with the first document. */
import { setImmediate } from 'node:timers/promises'
import { DpsError, SerialQueue } from '../base/index.js'

/** An element of a document. Its name and those of its attributes still have their prefixes. */
export interface XmlTag {
  readonly name: string
  readonly attributes: Readonly<Record<string, string>>
  /** Elements and text, in their order. White space is kept. */
  readonly children: (XmlTag | string)[]
}

const DEPTH_MAX = 32
/** Elements and attributes together. Enough for the 10,000 parts of an upload, each with several checksums. */
const NAMES_MAX = 100_000
/** Other work runs between two pieces. One takes a few milliseconds. */
const PIECE_CHARACTERS = 32 * 1024
/** Documents of several pieces wait for each other, so that only one of them is half built. */
const longDocuments = new SerialQueue()

/**
 * Parses an XML 1.0 document, and returns its root element. Document types are refused, so no document can define
 * entities. The caller limits the length.
 *
 * @param isLenient also read documents that aren't well-formed, as far as that is possible
 * @throws INVALID_ARGUMENT if it is malformed, has a document type, is nested 32 elements deep, or has more than
 * 100,000 elements and attributes
 */
export function parseXmlTree(text: string, { isLenient = false } = {}): Promise<XmlTag> {
  // XML 1.0, 2.11.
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
    throw invalid('has a document type')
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
  if (root === undefined || second !== undefined) throw invalid('is not one element')
  return root
}

/**
 * What references stand for, besides the numbers that XML 1.0 allows. Keys of S3 may contain control characters, and
 * programs write them as numbers too.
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
