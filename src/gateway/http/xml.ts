/** Reads and writes XML. */
import { DpsError } from '../../base/index.js'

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

/** A tag with its attributes, text, a CDATA section, a comment, or an instruction. A DOCTYPE is none of these. */
const TOKEN =
  /<(\/?)([^\s<>/!?]+)(?:\s+[^\s<>=]+\s*=\s*(?:"[^"<]*"|'[^'<]*'))*\s*(\/?)>|([^<]+)|<!\[CDATA\[(.*?)\]\]>|<!--.*?-->|<\?.*?\?>/sy
const ENTITIES = new Map(Object.entries({ amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }))
const DEPTH_MAX = 32

interface OpenElement {
  tag: string
  text: string
  fields: Record<string, (XmlElement | string)[]> | undefined
}

/**
 * Parses a document. Leaves out attributes, prefixes of names, and text between elements. `fast-xml-parser` takes ten
 * times as long, which is too much for the list of 10,000 parts.
 *
 * @param root the name of its only element
 * @throws INVALID_ARGUMENT
 */
export function parseXml(source: string, root: string): XmlElement {
  const text = source.replace(/\r\n?/g, '\n')
  const above: OpenElement[] = []
  let open: OpenElement = { tag: '', text: '', fields: undefined }
  for (TOKEN.lastIndex = 0; TOKEN.lastIndex < text.length; ) {
    const token = TOKEN.exec(text)
    if (token === null) throw malformed()
    const tag = token[2]
    if (tag === undefined) {
      open.text += token[4] === undefined ? (token[5] ?? '') : unescapeXml(token[4])
      continue
    }
    if (token[1] === '') {
      if (above.push(open) > DEPTH_MAX) throw malformed()
      open = { tag, text: '', fields: undefined }
      if (token[3] === '') continue
    }
    const parent = above.pop()
    if (parent === undefined || open.tag !== tag) throw malformed()
    addField(parent, open)
    open = parent
  }
  if (above.length > 0 || open.text.trim() !== '') throw malformed()
  const [found, second] = Object.values(open.fields ?? {}).flat()
  if (second === undefined && open.fields?.[root] !== undefined) {
    if (typeof found === 'object') return found
    if (found?.trim() === '') return {}
  }
  throw new DpsError('INVALID_ARGUMENT', `the XML is not a ${root}`)
}

function addField(parent: OpenElement, { tag, text, fields }: OpenElement): void {
  const name = tag.slice(tag.indexOf(':') + 1)
  if (name in Object.prototype) throw malformed()
  parent.fields ??= {}
  const values = parent.fields[name]
  if (values === undefined) parent.fields[name] = [fields ?? text]
  else values.push(fields ?? text)
}

function unescapeXml(text: string): string {
  if (!text.includes('&')) return text
  return text.replace(/&(?:(\w+);|#(\d{1,7}|x[\da-fA-F]{1,6});)?/g, (_, name, number) => {
    const code = Number(`0${number}`)
    const char = code <= 0x10ffff ? String.fromCodePoint(code) : ENTITIES.get(name)
    if (char === undefined) throw malformed()
    return char
  })
}

function malformed(): DpsError {
  return new DpsError('INVALID_ARGUMENT', 'the XML is not well-formed')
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
