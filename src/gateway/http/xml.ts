/** Reads and writes XML. */
import { DpsError } from '../../base/index.js'
import { parseXmlTree, type XmlTag } from '../../parsing/index.js'

export const XML_HEAD = '<?xml version="1.0" encoding="UTF-8"?>\n'

/** Elements that are text already. */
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

/** Returns a whole document. */
export function xmlDocument(name: string, namespace: string, fields: XmlFields): string {
  return `${XML_HEAD}<${name} xmlns="${namespace}">${fieldsOf(fields)}</${name}>`
}

/** Fields with the value `undefined` are left out. A list becomes one element for each value. */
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

export function escapeXml(text: string): string {
  if (!/[^ !#-%'-;=?-~]/.test(text)) return text
  return text.replace(/[&<>"\r]/g, (char) => ESCAPES[char]!).replace(FORBIDDEN, '\ufffd')
}

/** An element without text. Its fields are its elements, each in a list because it may be repeated. */
export interface XmlElement {
  readonly [name: string]: readonly (XmlElement | string)[]
}

/**
 * Parses a document. Leaves out attributes, prefixes of names, and text between elements.
 *
 * @param root the name of its only element
 * @throws INVALID_ARGUMENT
 */
export async function parseXml(text: string, root: string): Promise<XmlElement> {
  const tag = await parseXmlTree(text)
  const content = contentOf(tag)
  if (nameOf(tag) === root) {
    if (typeof content === 'object') return content
    if (content.trim() === '') return {}
  }
  throw new DpsError('INVALID_ARGUMENT', `the XML is not a ${root}`)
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

/** The text of an element that may be there once. */
export function textOf(element: XmlElement, name: string): string | undefined {
  const value = element[name]?.[0]
  return typeof value === 'string' ? value : undefined
}

/** The texts of an element that may be there several times. */
export function textsOf(element: XmlElement, name: string): string[] {
  return (element[name] ?? []).filter((value) => typeof value === 'string')
}

/** The elements with this name that have elements themselves. */
export function elementsOf(element: XmlElement, name: string): XmlElement[] {
  return (element[name] ?? []).map((value) => (typeof value === 'string' ? {} : value))
}
