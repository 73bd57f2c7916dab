/** Parses and generates the namespace-aware XML that WebDAV uses. */
import { parseXmlTree, type XmlTag } from '../../parsing/index.js'
import { escapeXml, XML_HEAD } from '../http/xml.js'
import { DavError } from './errors.js'

export const DAV = 'DAV:'
export const OC = 'http://owncloud.org/ns'
export const NC = 'http://nextcloud.org/ns'
export const SABRE = 'http://sabredav.org/ns'

/**
 * The namespace prefixes that Nextcloud uses in its responses. Some of its clients match on the
 * prefix instead of the namespace.
 */
const KNOWN_PREFIXES = new Map([
  [DAV, 'd'],
  [SABRE, 's'],
  [OC, 'oc'],
  [NC, 'nc'],
])
const DECLARATIONS = [...KNOWN_PREFIXES]
  .map(([name, prefix]) => ` xmlns:${prefix}="${name}"`)
  .join('')

export interface XmlName {
  /** The namespace URI, or an empty string if the name has no namespace. */
  readonly namespace: string
  readonly name: string
}

export interface XmlNode extends XmlName {
  readonly children: readonly (XmlNode | string)[]
}

type Prefixes = ReadonlyMap<string, string>

/**
 * Maximum number of `<` characters in a document. Each element has one or two, so this is enough
 * for a thousand properties.
 */
const BRACKETS_MAX = 10_000
/**
 * Maximum length of a namespace URI. Responses repeat it for each property, so a long one would
 * make them huge.
 */
const NAMESPACE_CHARACTERS_MAX = 256
const PREFIXES_MAX = 64
const XML_NAMESPACE = 'http://www.w3.org/XML/1998/namespace'

/**
 * Parses an XML document and returns its root element.
 * @throws DavError if the document is malformed or too large, or has a different root element
 */
export async function parseDocument(text: string, root: string, namespace = DAV): Promise<XmlNode> {
  const invalid = (cause?: unknown) =>
    new DavError(400, `the request body is not a valid ${root} document`, { cause })
  if (text.split('<').length > BRACKETS_MAX)
    throw new DavError(413, 'the XML has too many elements')
  let found: XmlNode
  try {
    found = nodeOf(await parseXmlTree(text), new Map([['xml', XML_NAMESPACE]]))
  } catch (cause) {
    throw invalid(cause)
  }
  if (found.namespace === namespace && found.name === root) return found
  throw invalid()
}

function nodeOf(tag: XmlTag, outer: Prefixes): XmlNode {
  const prefixes = withDeclared(outer, tag.attributes)
  const [, prefix = '', name = ''] = /^(?:([^:]+):)?([^:]+)$/.exec(tag.name) ?? []
  const namespace = prefixes.get(prefix)
  if (name === '' || (namespace === undefined && prefix !== '')) {
    throw new DavError(400, `the XML element ${tag.name} has no namespace`)
  }
  const children = tag.children.map((child) =>
    typeof child === 'string' ? child : nodeOf(child, prefixes),
  )
  return { namespace: namespace ?? '', name, children }
}

function withDeclared(outer: Prefixes, attributes: XmlTag['attributes']): Prefixes {
  const declared = Object.entries(attributes).filter(([name]) => /^xmlns(:|$)/.test(name))
  if (declared.length === 0) return outer
  const prefixes = new Map(outer)
  for (const [attribute, namespace] of declared) {
    const prefix = attribute.slice('xmlns:'.length)
    if (prefix !== '' && namespace === '')
      throw new DavError(400, `the XML attribute ${attribute} is empty`)
    if (namespace.length > NAMESPACE_CHARACTERS_MAX || prefixes.size > PREFIXES_MAX) {
      throw new DavError(400, 'the XML has too many namespaces, or a namespace is too long')
    }
    prefixes.set(prefix, namespace)
  }
  return prefixes
}

/** Returns the child elements of a node, without its text. */
export function childrenOf(node: XmlNode | undefined): XmlNode[] {
  return (node?.children ?? []).filter((child) => typeof child !== 'string')
}

/** Returns the first child element with the given name in the `DAV:` namespace. */
export function childOf(node: XmlNode | undefined, name: string): XmlNode | undefined {
  return childrenOf(node).find((child) => child.namespace === DAV && child.name === name)
}

/**
 * Serialises the contents of an element as XML that can be embedded in any of our documents without
 * changing its meaning.
 */
export function contentOf({ children }: XmlNode): string {
  return children
    .map((child) => (typeof child === 'string' ? escapeXml(child) : xmlOf(child, contentOf(child))))
    .join('')
}

/** Returns the text directly inside an element, with surrounding whitespace removed. */
export function textIn(node: XmlNode | undefined): string {
  return (node?.children ?? [])
    .filter((child) => typeof child === 'string')
    .join('')
    .trim()
}

/**
 * Renders an element, declaring its namespace if it has no well-known prefix.
 * @param content the element's contents, as XML
 */
export function xmlOf({ namespace, name }: XmlName, content = ''): string {
  const prefix = KNOWN_PREFIXES.get(namespace)
  const [open, close] =
    prefix !== undefined
      ? [`${prefix}:${name}`, `${prefix}:${name}`]
      : namespace === ''
        ? [name, name]
        : [`x:${name} xmlns:x="${escapeXml(namespace)}"`, `x:${name}`]
  return content === '' ? `<${open}/>` : `<${open}>${content}</${close}>`
}

/**
 * Renders an element in the `DAV:` namespace.
 * @param content the element's contents, as XML
 */
export function dav(name: string, content = ''): string {
  return xmlOf({ namespace: DAV, name }, content)
}

/** Returns the opening and closing text of a document with the given root element. */
export function documentOf(root: string): [start: string, end: string] {
  return [`${XML_HEAD}<d:${root}${DECLARATIONS}>`, `</d:${root}>`]
}
