// @module-tag slow
/** The client's short codec and the node's mapping, against the complete descriptors. */
import {
  create,
  type DescField,
  type DescMessage,
  type DescService,
  fromBinary,
  ScalarType,
  toBinary,
  toJson,
} from '@bufbuild/protobuf'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import * as contract from '../../src/api-protocol/index.js'
import {
  type ApiMessage,
  clientMethodsOf,
  fieldsOf,
  fromJson,
  fromWire,
  NodeService,
  PathEntrySchema,
  toWire,
} from '../../src/api-protocol/index.js'
import { decode, encode, errorFromConnect } from '../../src/client/codec.js'

const all = Object.values<unknown>(contract) as (DescService | DescMessage)[]
const services = all.filter((each) => each.kind === 'service')
const fields = all.flatMap((each) => (each.kind === 'message' ? each.fields : []))
const methods = services.flatMap((service) => service.methods)

const SCALARS: Partial<Record<ScalarType, fc.Arbitrary<unknown>>> = {
  [ScalarType.STRING]: fc.string({ unit: 'binary' }),
  [ScalarType.BOOL]: fc.boolean(),
  [ScalarType.DOUBLE]: fc.double(),
  [ScalarType.UINT32]: fc.nat(0xffff_ffff),
  [ScalarType.SINT32]: fc.integer(),
  [ScalarType.UINT64]: fc.bigInt({ min: 0n, max: 2n ** 53n - 1n }),
  [ScalarType.SINT64]: fc.bigInt({ min: -(2n ** 52n), max: 2n ** 52n }),
  [ScalarType.INT64]: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  [ScalarType.BYTES]: fc.uint8Array({ maxLength: 300 }),
}

function anyValueOf(field: DescField): fc.Arbitrary<unknown> {
  if (field.enum) return fc.constantFrom(...field.enum.values.map(({ number }) => number))
  return field.message ? messageOf(field.message) : SCALARS[field.scalar!]!
}

/** Any message of this type, with any of its fields, as `@bufbuild/protobuf` has it. */
function messageOf(desc: DescMessage): fc.Arbitrary<ApiMessage> {
  const own = desc.fields.filter(({ oneof }) => oneof === undefined)
  const fields = own.map((field) => {
    const value = anyValueOf(field)
    return [field.localName, field.fieldKind === 'list' ? fc.array(value) : value] as const
  })
  const oneofs = desc.oneofs.map((oneof) => {
    const cases = oneof.fields.map((field) =>
      anyValueOf(field).map((value) => ({ case: field.localName, value })),
    )
    return [oneof.localName, fc.oneof(...cases)] as const
  })
  const requiredKeys = isWrapper(desc) ? [own[0]!.localName] : []
  return fc.record(Object.fromEntries([...fields, ...oneofs]), { requiredKeys })
}

/** The message as TypeScript code must see it. */
function plain(desc: DescMessage, wire: object): ApiMessage {
  const { $typeName: _, ...message } = wire as ApiMessage
  for (const field of desc.fields) {
    const { localName, oneof } = field
    const value = message[oneof?.localName ?? localName] as ApiMessage | undefined
    if (oneof === undefined && value !== undefined) message[localName] = plainValue(field, value)
    else if (oneof !== undefined && value!.case === localName)
      message[oneof.localName] = { case: localName, value: plainValue(field, value!.value) }
  }
  return isWrapper(desc) ? (Object.values(message)[0] as ApiMessage) : message
}

function plainValue(field: DescField, value: unknown): unknown {
  if (Array.isArray(value)) return value.map((item) => plainValue(field, item))
  if (field.message) return plain(field.message, value as object)
  if (field.enum) {
    const name = value === 0 ? '' : field.enum.value[value as number]!.localName.toLowerCase()
    return field.enum.name === 'NodeMode' ? name : name.replaceAll('_', '-')
  }
  return typeof value === 'bigint' && !field.name.endsWith('_ns') ? Number(value) : value
}

function isWrapper(desc: DescMessage): boolean {
  return fieldsOf(nameOf(desc))[0]?.isWrapped === true
}

function withoutTypeNames(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutTypeNames)
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value
  const entries = Object.entries(value).filter(([name]) => name !== '$typeName')
  return Object.fromEntries(entries.map(([name, field]) => [name, withoutTypeNames(field)]))
}

function nameOf({ typeName }: DescMessage): string {
  return typeName.replace('dps.api.v1.', '')
}

test('messages: the client knows all methods', () => {
  for (const service of services) {
    const called = service.methods.filter(({ methodKind }) => methodKind !== 'client_streaming')
    const expected = called.map((method) => [
      method.localName,
      {
        path: `${service.typeName}/${method.name}`,
        input: nameOf(method.input),
        output: nameOf(method.output),
        isStream: method.methodKind !== 'unary',
      },
    ])
    expect([...clientMethodsOf(service.name as 'NodeService')]).toEqual(expected)
  }
})

describe('messages: are the same for client and node', () => {
  test.each(methods.map(({ input }) => input))('request %s', (desc) => {
    fc.assert(
      fc.property(messageOf(desc), (message) => {
        const given = plain(desc, create(desc, message))
        const received = fromBinary(desc, new Uint8Array(encode(nameOf(desc), given)))
        expect(received).toEqual(create(desc, message))
        expect(withoutTypeNames(fromWire(nameOf(desc), received))).toEqual(given)
      }),
      { numRuns: 30 },
    )
  })

  test.each(methods.map(({ output }) => output))('response %s', (desc) => {
    fc.assert(
      fc.property(messageOf(desc), (message) => {
        const sent = create(desc, message)
        const given = plain(desc, sent)
        expect(toWire(nameOf(desc), given)).toEqual(sent)
        expect(decode(nameOf(desc), toBinary(desc, sent))).toEqual(given)
        const json = toJson(desc, sent, { alwaysEmitImplicit: true })
        expect(fromJson(nameOf(desc), json)).toEqual(given)
      }),
      { numRuns: 30 },
    )
  })
})

test('messages: fields of a newer node are ignored', () => {
  const { output } = NodeService.method.status
  const bytes = toBinary(output, create(output, { peerId: 'a', uptimeMs: 3n, online: true }))
  expect(decode('IdRequest', bytes)).toEqual({})
})

test('messages: an unknown enum value from a newer node decodes as empty', () => {
  const expected = { kind: '', sizeBytes: 7 }
  for (const kind of [99, -1]) {
    const sent = create(PathEntrySchema, { kind: kind as never, sizeBytes: 7n })
    expect(decode('PathEntry', toBinary(PathEntrySchema, sent))).toMatchObject(expected)
  }
  const json = { kind: 'ENTRY_KIND_SOCKET', sizeBytes: '7' }
  expect(fromJson('PathEntry', json)).toMatchObject(expected)
})

test.each([
  ['sizeBytes', -1, 'size_bytes: -1 is not a whole number from 0 to 9007199254740991'],
  ['sizeBytes', 1.5, 'size_bytes: 1.5 is not'],
  ['sizeBytes', 2 ** 53, 'size_bytes: 9007199254740992 is not'],
  ['sizeBytes', Number.NaN, 'size_bytes: NaN is not'],
  ['mode', 2 ** 32, 'mode: 4294967296 is not'],
  ['kind', 'socket', 'kind: "socket" is not one of: file, directory, symlink'],
])('messages: the client refuses to send %s %s', (name, value, message) => {
  expect(() => encode('PathEntry', { [name]: value })).toThrow(
    expect.objectContaining({
      code: 'INVALID_ARGUMENT',
      message: expect.stringContaining(message),
    }),
  )
})

describe('messages: the schema', () => {
  const namesOf = (type: ScalarType) =>
    fields.filter(({ scalar }) => scalar === type).map(({ name }) => name)

  test('uses floats only for rates, ratios and sub-millisecond latencies', () => {
    const fractional =
      /_rate$|^(rate_)?bytes_per_second$|^(reliability|load|done)$|^(latency|rtt|write)_ms(_max)?$/
    expect(namesOf(ScalarType.DOUBLE).filter((name) => !fractional.test(name))).toEqual([])
  })

  test('uses int64, which is a bigint, only for nanoseconds', () => {
    expect(new Set(namesOf(ScalarType.INT64))).toEqual(new Set(['mtime_ns', 'ctime_ns']))
  })

  test('never uses a string for a kind, state, role, level or mode', () => {
    const closed = /(^|_)(kind|state|role|level|mode)$/
    expect(namesOf(ScalarType.STRING).filter((name) => closed.test(name))).toEqual([])
  })

  test('has no packed list in a request, where it would count as one item', () => {
    const packedIn = ({ fields }: DescMessage): DescField[] =>
      fields.flatMap((field) => {
        if (field.message) return packedIn(field.message)
        return field.fieldKind === 'list' && field.packed ? [field] : []
      })
    expect(methods.flatMap(({ input }) => packedIn(input)).map(String)).toEqual([])
  })
})

test('messages: any malformed input is an error', () => {
  fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      try {
        decode('StatusResponse', bytes)
      } catch (error) {
        expect(error).toMatchObject({ code: 'INTERNAL' })
      }
    }),
  )
})

test('messages: a foreign error keeps its code and text', () => {
  expect(errorFromConnect({ code: 'not_found', message: 'gone' })).toMatchObject({
    code: 'NOT_FOUND',
    message: 'gone',
    hint: undefined,
    exitCode: 4,
  })
  expect(errorFromConnect('?')).toMatchObject({ code: 'INTERNAL' })
})
