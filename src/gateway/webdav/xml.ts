/** Reads and writes the XML of WebDAV, in which names have namespaces. */
import { parseXmlTree, type XmlTag } from '../../parsing/index.js'
import { escapeXml, XML_HEAD } from '../http/xml.js'
import { DavError } from './errors.js'

export const DAV = 'DAV:'
export const OC = 'http://owncloud.org/ns'
export const NC = 'http://nextcloud.org/ns'
export const SABRE = 'http://sabredav.org/ns'

/** The prefixes of Nextcloud's answers. Some of its clients compare them, and not the namespaces. */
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
  /** Empty if the name has none. */
  readonly namespace: string
  readonly name: string
}

export interface XmlNode extends XmlName {
  readonly children: readonly (XmlNode | string)[]
}

type Prefixes = ReadonlyMap<string, string>

/** Enough for a thousand properties. Each element has one or two of these. */
const BRACKETS_MAX = 10_000
/** Answers repeat the namespace of each property, so a long one would make them huge. */
const NAMESPACE_CHARACTERS_MAX = 256
const PREFIXES_MAX = 64
const XML_NAMESPACE = 'http://www.w3.org/XML/1998/namespace'

/** Returns the root element. @throws DavError unless the text is a document with this root */
export async function parseDocument(text: string, root: string, namespace = DAV): Promise<XmlNode> {
  const invalid = (cause?: unknown) => new DavError(400, `the XML is not a ${root}`, { cause })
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
    throw new DavError(400, `${tag.name} has no namespace`)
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
    if (prefix !== '' && namespace === '') throw new DavError(400, `${attribute} is empty`)
    if (namespace.length > NAMESPACE_CHARACTERS_MAX || prefixes.size > PREFIXES_MAX) {
      throw new DavError(400, 'the namespaces are too long, or too many')
    }
    prefixes.set(prefix, namespace)
  }
  return prefixes
}

/** The elements directly below this one. */
export function childrenOf(node: XmlNode | undefined): XmlNode[] {
  return (node?.children ?? []).filter((child) => typeof child !== 'string')
}

/** The first element with a name of WebDAV. */
export function childOf(node: XmlNode | undefined, name: string): XmlNode | undefined {
  return childrenOf(node).find((child) => child.namespace === DAV && child.name === name)
}

/** The content of an element as XML that means the same in each of our documents. */
export function contentOf({ children }: XmlNode): string {
  return children
    .map((child) => (typeof child === 'string' ? escapeXml(child) : xmlOf(child, contentOf(child))))
    .join('')
}

/** The text directly in an element, without white space around it. */
export function textIn(node: XmlNode | undefined): string {
  return (node?.children ?? [])
    .filter((child) => typeof child === 'string')
    .join('')
    .trim()
}

/** @param content XML */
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

/** An element of WebDAV. @param content XML */
export function dav(name: string, content = ''): string {
  return xmlOf({ namespace: DAV, name }, content)
}

/** The beginning and the end of a document with this root. */
export function documentOf(root: string): [start: string, end: string] {
  return [`${XML_HEAD}<d:${root}${DECLARATIONS}>`, `</d:${root}>`]
}
