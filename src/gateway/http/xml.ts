/** Reads and writes XML. */
import { DpsError } from '../../base/index.js'
import { parseXmlTree, type XmlTag } from '../../parsing/index.js'

export const XML_HEAD = '<?xml version="1.0" encoding="UTF-8"?>\n'

/** XML markup that is already serialized, and is inserted without escaping. */
export class XmlText {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

export type XmlValue = string | number | boolean | XmlFields | XmlText | undefined
export interface XmlFields {
  readonly [name: string]: XmlValue | readonly XmlValue[]
}

/** Serializes a complete XML document whose root element is `name`. */
export function xmlDocument(name: string, namespace: string, fields: XmlFields): string {
  return `${XML_HEAD}<${name} xmlns="${namespace}">${fieldsOf(fields)}</${name}>`
}

/**
 * Serializes one XML element. Fields that are `undefined` are omitted, and a list becomes one
 * element per value.
 */
export function element(name: string, value: XmlValue): string {
  if (value === undefined) return ''
  if (value instanceof XmlText) return `<${name}>${value.text}</${name}>`
  const text = typeof value === 'object' ? fieldsOf(value) : escapeXml(String(value))
  return `<${name}>${text}</${name}>`
}

function fieldsOf(fields: XmlFields): string {
  let text = ''
  for (const [name, value] of Object.entries(fields)) {
    if (value instanceof XmlText) text += value.text
    else if (isList(value)) for (const one of value) text += element(name, one)
    else text += element(name, value)
  }
  return text
}

function isList(value: XmlFields[string]): value is readonly XmlValue[] {
  return Array.isArray(value)
}

const ESCAPES: Record<string, string> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  '\r': '&#13;',
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: XML can't contain them
const FORBIDDEN = /[\0-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g

/** Escapes text for use in XML. Characters that XML doesn't allow are replaced with U+FFFD. */
export function escapeXml(text: string): string {
  if (!/[^ !#-%'-;=?-~]/.test(text)) return text
  return text.replace(/[&<>"\r]/g, (char) => ESCAPES[char]!).replace(FORBIDDEN, '\ufffd')
}

/**
 * A parsed element without text content. It maps each child name to a list, because children may be
 * repeated.
 */
export interface XmlElement {
  readonly [name: string]: readonly (XmlElement | string)[]
}

/**
 * Parses an XML document, dropping attributes, namespace prefixes and text between elements.
 *
 * @param root the expected name of the root element
 * @throws INVALID_ARGUMENT if the XML is malformed or has a different root element
 */
export async function parseXml(text: string, root: string): Promise<XmlElement> {
  const tag = await parseXmlTree(text)
  const content = contentOf(tag)
  if (nameOf(tag) === root) {
    if (typeof content === 'object') return content
    if (content.trim() === '') return {}
  }
  throw new DpsError('INVALID_ARGUMENT', `the XML is not a valid ${root} document`)
}

function contentOf({ children }: XmlTag): XmlElement | string {
  const tags = children.filter((child) => typeof child !== 'string')
  if (tags.length === 0) return children.join('')
  const fields: Record<string, (XmlElement | string)[]> = Object.create(null)
  for (const tag of tags) {
    const name = nameOf(tag)
    fields[name] ??= []
    fields[name].push(contentOf(tag))
  }
  return fields
}

function nameOf({ name }: XmlTag): string {
  return name.slice(name.indexOf(':') + 1)
}

/**
 * Returns the text of the first child element with this name, or undefined if it is missing or has
 * child elements.
 */
export function textOf(element: XmlElement, name: string): string | undefined {
  const value = element[name]?.[0]
  return typeof value === 'string' ? value : undefined
}

/** Returns the text of every child element with this name. */
export function textsOf(element: XmlElement, name: string): string[] {
  return (element[name] ?? []).filter((value) => typeof value === 'string')
}

/**
 * Returns the child elements with this name. A child that contains only text is returned as an
 * empty element.
 */
export function elementsOf(element: XmlElement, name: string): XmlElement[] {
  return (element[name] ?? []).map((value) => (typeof value === 'string' ? {} : value))
}
