/**
 * Generates the types and codecs of the replicated state from `protos/dps/state/v1/`.
 *
 * protons writes the code that encodes and decodes each field. Its own frame around that code can't
 * express what `options.proto` describes (required messages, unions, limits), so this file writes
 * the frame. It uses classes that protons doesn't export, so the version of protons is pinned.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import protobuf from 'protobufjs'

const { Module } = await import(new URL('types/module.js', import.meta.resolve('protons')).href)

const HEAD = '// Generated from protos/dps/state/v1/ by scripts/state-codecs.mjs. Do not edit.\n'

/** For each scalar type: its type in TypeScript, and its largest encoding in bytes. */
const SCALARS = {
  bool: { ts: 'boolean', bytesMax: () => '1' },
  uint32: { ts: 'number', bytesMax: () => '5' },
  uint64: { ts: 'number', bytesMax: () => '8' },
  sint64: { ts: 'number', bytesMax: () => '8' },
  sfixed64: { ts: 'bigint', bytesMax: () => '8' },
  // UTF-8 needs at most three bytes for each UTF-16 code unit.
  string: { ts: 'string', bytesMax: (value) => `4 + 3 * ${value}.length` },
  bytes: { ts: 'Uint8Array', bytesMax: (value) => `4 + ${value}.length` },
}

const option = (owner, name) => owner.options?.[`(${name})`]
const isEnum = (type) => type instanceof protobuf.Enum
const unionOf = (type) => type.oneofsArray.find(({ name }) => !name.startsWith('_'))
const isOptional = (field) => field.options?.proto3_optional || option(field, 'omit_default')

/** All messages and enums of the package, as objects of protobuf.js. */
export function stateTypes(folder) {
  const root = new protobuf.Root()
  for (const name of readdirSync(folder).sort()) {
    if (name === 'options.proto') continue
    protobuf.parse(readFileSync(join(folder, name), 'utf8'), root, { alternateCommentMode: true })
  }
  return root.resolveAll().lookup('dps.state.v1').nestedArray
}

/**
 * The words of an enum in TypeScript, with their numbers. 0, which protobuf reserves for "not set",
 * has none.
 */
export function wordsOf(type) {
  const [unspecified, ...names] = Object.keys(type.values)
  return names.map((name) => {
    const short = name.slice(unspecified.length - 'UNSPECIFIED'.length).toLowerCase()
    const word = type.valuesOptions?.[name]?.['(word)'] ?? protobuf.util.camelCase(short)
    return [word, type.values[name]]
  })
}

function docstring({ comment }, indent = '') {
  return comment ? `${indent}/** ${comment.replaceAll('\n', `\n${indent} * `)} */\n` : ''
}

function typeOfField(field) {
  const type = SCALARS[field.type]?.ts ?? field.type
  if (!option(field, 'as_map')) return field.repeated ? `readonly ${type}[]` : type
  return `ReadonlyMap<${field.resolvedType.fieldsArray.map(typeOfField).join(', ')}>`
}

function declaration(type) {
  const alias = (text) => `${docstring(type)}export type ${type.name} = ${text}\n`
  if (isEnum(type))
    return alias(
      wordsOf(type)
        .map(([word]) => `'${word}'`)
        .join(' | '),
    )
  const fields = type.fieldsArray
  if (option(type, 'unwrap')) return alias(typeOfField(fields[0]))
  const union = unionOf(type)
  if (union?.name === 'value') return alias(fields.map(typeOfField).join(' | '))
  if (union) {
    return alias(fields.map((f) => `({ ${union.name}: '${f.name}' } & ${f.type})`).join(' | '))
  }
  const lines = fields.map((field) => {
    const [mark, absent] = isOptional(field) ? ['?', ' | undefined'] : ['', '']
    return `${docstring(field, '  ')}  readonly ${field.name}${mark}: ${typeOfField(field)}${absent}\n`
  })
  return `${docstring(type)}export interface ${type.name} {\n${lines.join('')}}\n`
}

/**
 * The fields of all messages as objects of protons, by the name of the message. To them, an enum is
 * a `uint32`.
 */
function protonsFields(types) {
  const nested = {}
  for (const type of types.filter((each) => !isEnum(each))) {
    const fields = type.fieldsArray.map((field) => {
      const isWord = isEnum(field.resolvedType)
      const options = {
        proto3_optional: isWord || field.partOf !== null,
        ...(/^.int64$/.test(field.type) && { jstype: 'JS_NUMBER' }),
      }
      const rule = field.repeated ? 'repeated' : undefined
      return [field.name, { id: field.id, type: isWord ? 'uint32' : field.type, rule, options }]
    })
    nested[type.name] = { fields: Object.fromEntries(fields) }
  }
  const messages = new Module({ nested }, {}).globals
  return new Map(messages.map((message) => [message.pbType, message]))
}

/**
 * The conditions under which a decoded field is refused. `max` limits a number, a size in bytes, or
 * a count.
 */
function violations(field) {
  const value = `obj.${field.name}`
  const [min, max, length, pattern] = ['min', 'max', 'length', 'pattern'].map((name) =>
    option(field, name),
  )
  const ofItem = (item) => [
    length && `${item}.length !== ${length}`,
    pattern && `!${new RegExp(pattern)}.test(${item})`,
  ]
  const size = { string: `Buffer.byteLength(${value})`, bytes: `${value}.length` }[field.type]
  const rules = field.repeated
    ? ofItem('item').map((rule) => rule && `${value}.some((item: any) => ${rule})`)
    : [...ofItem(value), min && `${value} < ${min}`, max && `${size ?? value} > ${max}`]
  const isRequired = field.resolvedType && !field.repeated && !field.partOf
  const broken = rules.filter(Boolean).join(' || ')
  return [isRequired && `${value} === undefined`, broken && `${value} !== undefined && (${broken})`]
}

/** Code that tells whether `obj`, a value of a union, is this member. */
function isMember(field) {
  const { partOf: union, resolvedType: type } = field
  if (union.name !== 'value') return `obj.${union.name} === '${field.name}'`
  if (isEnum(type)) return `typeof obj === 'string'`
  if (type === null) return `typeof obj === '${SCALARS[field.type].ts}'`
  return `typeof obj === 'object' && '${type.fieldsArray[0].name}' in obj`
}

/**
 * Code that turns `obj`, the value in TypeScript, into an object with the fields of the message.
 */
function toFields(type) {
  const fields = type.fieldsArray
  if (option(type, 'unwrap')) return `obj = { ${fields[0].name}: obj }`
  if (!unionOf(type)) return ''
  return `obj = ${fields.map((f) => `${isMember(f)} ? { ${f.name}: obj } : `).join('')}invalid('${type.name}')`
}

function fromFields(type) {
  const fields = type.fieldsArray
  const union = unionOf(type)
  if (option(type, 'unwrap')) return `obj.${fields[0].name}`
  if (!union) return 'obj'
  const member = ({ name }) =>
    union.name === 'value' ? `obj.${name}` : `tagged(obj.${name}, '${union.name}', '${name}')`
  return `${fields.map((f) => `obj.${f.name} !== undefined ? ${member(f)} : `).join('')}invalid('${type.name}')`
}

/** Code for the items of a repeated field. A map has entries in place of them. */
function itemsOf(field) {
  if (!option(field, 'as_map')) return `obj.${field.name}`
  const names = field.resolvedType.fieldsArray.map(({ name }) => name).join(', ')
  return `Array.from<any, any>(obj.${field.name}, ([${names}]) => ({ ${names} }))`
}

/**
 * The parts of a codec that concern one field. `generated` is the field as protons has it, in
 * `message`.
 */
function fieldCode(field, generated, message) {
  const { name, resolvedType: type } = field
  const value = `obj.${name}`
  const max = option(field, 'max')
  let encode = generated.getEncoder(message)
  let read = message.findType(generated.type).getDecoder({ ...generated })
  if (isEnum(type)) {
    encode = encode.replace(`(${value})`, `(numberOf(${type.name}, ${value}))`)
    read = `wordOf(${type.name}, ${read})`
  }
  let decode = `${value} = ${read}`
  if (option(field, 'as_map')) {
    const [key, mapped] = type.fieldsArray.map((each) => `item.${each.name}`)
    encode = encode
      .replace(`${value}.length`, `${value}.size`)
      .replace(`of ${value}`, `of ${itemsOf(field)}`)
    decode = `const item = ${read};\n        (${value} ??= new Map()).set(${key}, ${mapped})`
  } else if (field.repeated) {
    const push = `(${value} ??= []).push(${read})`
    decode = max ? `if (${push} > ${max}) invalid('${field.parent.name}.${name}')` : push
  }
  const sizeOf = (item) => {
    const tagBytes = field.id < 16 ? 1 : 2
    if (type === null) return `${tagBytes} + ${SCALARS[field.type].bytesMax(item)}`
    return isEnum(type) ? `${tagBytes + 1}` : `${tagBytes + 4} + ${type.name}.bytesMax(${item})`
  }
  const size = field.repeated
    ? `for (const item of ${itemsOf(field)}) bytes += ${sizeOf('item')}`
    : `bytes += ${sizeOf(value)}`
  const initial = option(field, 'as_map')
    ? `${name}: new Map()`
    : generated.getDefaultField(message)
  return {
    encode,
    decode: `case ${field.id}: { ${decode}; break }`,
    size: `if (${value} != null) ${size}`,
    initial: isOptional(field) ? '' : initial,
  }
}

function codec(type, message) {
  const { name } = type
  if (isEnum(type)) {
    const words = Object.assign([], Object.fromEntries(wordsOf(type).map(([w, n]) => [n, w])))
    return `const ${name} = ${JSON.stringify(words)}\n`
  }
  const parts = type.fieldsArray.map((field, at) => fieldCode(field, message.fields[at], message))
  const all = (part, separator) =>
    parts
      .map((each) => each[part])
      .filter(Boolean)
      .join(separator)
  const checks = type.fieldsArray.flatMap((field) =>
    violations(field)
      .filter(Boolean)
      .map((condition) => `if (${condition}) invalid('${name}.${field.name}')`),
  )
  return `export const ${name}: Message<types.${name}> = /* @__PURE__ */ define('${name}',
  (obj, w) => {
    ${toFields(type)}${all('encode', '')}
  },
  (reader, end) => {
    const obj: any = { ${all('initial', ', ')} }
    while (reader.pos < end) {
      const tag = reader.uint32()
      switch (tag >>> 3) {
        ${all('decode', '\n        ')}
        default: reader.skipType(tag & 7)
      }
    }
    ${checks.join('\n    ')}
    return ${fromFields(type)}
  },
  (obj) => {
    ${toFields(type)}
    let bytes = 0
    ${all('size', '\n    ')}
    return bytes
  })
`
}

const RUNTIME = `import type { Reader, Writer } from 'protons-runtime'
import type * as types from './types.js'

/** Use it through \`encodeState\` and \`decodeState\`. */
export interface Message<T> {
  readonly name: string
  /** Writes the fields, without a length. */
  write(value: T, writer: Writer): void
  /** Reads fields up to the position \`end\`. */
  read(reader: Reader & { pos: number }, end: number): T
  /** An upper limit for the size of the encoding, cheaper than the encoding itself. */
  bytesMax(value: T): number
  /** As protons calls it for a message within another one. */
  codec(): { encode(value: T, writer: Writer): void; decode(reader: Reader, length: number): T }
}

function define(name: string, write: (obj: any, w: Writer) => void, read: (reader: Reader, end: number) => any, bytesMax: (obj: any) => number): Message<any> {
  const nested = {
    encode(value: any, writer: Writer) {
      writer.fork()
      write(value, writer)
      writer.ldelim()
    },
    decode(reader: Reader, length: number) {
      const end = reader.pos + length
      const value = read(reader, end)
      return reader.pos === end ? value : invalid(name)
    },
  }
  return { name, write, read, bytesMax, codec: () => nested }
}

function invalid(what: string): never {
  throw new RangeError(\`invalid \${what}\`)
}

function tagged(value: any, tag: string, word: string): any {
  value[tag] = word
  return value
}

function wordOf(words: (string | null)[], number: number): string {
  return words[number] ?? invalid(\`value \${number} of an enum\`)
}

function numberOf(words: (string | null)[], word: string): number {
  const number = words.indexOf(word)
  return number > 0 ? number : invalid(\`value '\${word}' of an enum\`)
}

const uint8ArrayAlloc = (length: number) => new Uint8Array(length)
`

/** @returns the texts of the generated files, by their names */
export function stateCodecs(folder) {
  const types = stateTypes(folder)
  const messages = protonsFields(types)
  return {
    'types.ts': [HEAD, ...types.map(declaration)].join('\n'),
    'messages.ts': [
      HEAD,
      RUNTIME,
      ...types.map((type) => codec(type, messages.get(type.name))),
    ].join('\n'),
  }
}
