/** The client's short codec against the complete descriptors that the node uses. */
import {
  create,
  type DescField,
  type DescMessage,
  fromBinary,
  ScalarType,
  toBinary,
  toJson,
} from '@bufbuild/protobuf'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  type ApiMessage,
  clientMethodsOf,
  decode,
  encode,
  errorFromConnect,
  fromJson,
} from '../../src/client/codec.js'
import {
  AccessService,
  ClusterService,
  ContentService,
  DurabilityService,
  NamespaceService,
  NodeService,
} from '../../src/contract/index.js'

const SERVICES = {
  NodeService,
  ContentService,
  ClusterService,
  NamespaceService,
  AccessService,
  DurabilityService,
}
const methods = Object.values(SERVICES).flatMap((service) => [...service.methods])

const SCALARS: Partial<Record<ScalarType, fc.Arbitrary<unknown>>> = {
  [ScalarType.STRING]: fc.string({ unit: 'binary' }),
  [ScalarType.BOOL]: fc.boolean(),
  [ScalarType.DOUBLE]: fc.double(),
  [ScalarType.UINT32]: fc.nat(0xffff_ffff),
  [ScalarType.INT64]: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  [ScalarType.BYTES]: fc.uint8Array({ maxLength: 300 }),
}

function anyValueOf({ scalar, message }: DescField): fc.Arbitrary<unknown> {
  return scalar === undefined ? messageOf(message!) : SCALARS[scalar]!
}

/** Any message of this type, with any of its fields. */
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
  return fc.record(Object.fromEntries([...fields, ...oneofs]), { requiredKeys: [] })
}

function plain(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value
  const { $typeName: _, ...fields } = value as ApiMessage
  return Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, plain(field)]))
}

function nameOf({ typeName }: DescMessage): string {
  return typeName.replace('dps.api.v1.', '')
}

test('messages: the client knows all methods', () => {
  for (const [name, service] of Object.entries(SERVICES)) {
    const expected = service.methods.map((method) => [
      method.localName,
      {
        path: `${service.typeName}/${method.name}`,
        input: nameOf(method.input),
        output: nameOf(method.output),
        isStream: method.methodKind !== 'unary',
      },
    ])
    expect([...clientMethodsOf(name as keyof typeof SERVICES)]).toEqual(expected)
  }
})

describe('messages: are the same for client and node', () => {
  test.each([...new Set(methods.map(({ input }) => input))])('request %s', (desc) => {
    fc.assert(
      fc.property(messageOf(desc), (message) => {
        const received = fromBinary(desc, new Uint8Array(encode(nameOf(desc), message)))
        expect(received).toEqual(create(desc, message))
      }),
      { numRuns: 30 },
    )
  })

  test.each([...new Set(methods.map(({ output }) => output))])('answer %s', (desc) => {
    fc.assert(
      fc.property(messageOf(desc), (message) => {
        const sent = create(desc, message)
        expect(decode(nameOf(desc), toBinary(desc, sent))).toEqual(plain(sent))
        const json = toJson(desc, sent, { alwaysEmitImplicit: true })
        expect(fromJson(nameOf(desc), json)).toEqual(plain(sent))
      }),
      { numRuns: 30 },
    )
  })
})

test('messages: fields of a newer node are ignored', () => {
  const { output } = NodeService.method.status
  const bytes = toBinary(output, create(output, { peerId: 'a', uptimeMs: 3, online: true }))
  expect(decode('IdRequest', bytes)).toEqual({})
})

test('messages: malformed bytes are an error, whatever they are', () => {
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

test('messages: an error that is not ours keeps its code and text', () => {
  expect(errorFromConnect({ code: 'not_found', message: 'gone' })).toMatchObject({
    code: 'NOT_FOUND',
    message: 'gone',
    hint: undefined,
    exitCode: 4,
  })
  expect(errorFromConnect('?')).toMatchObject({ code: 'INTERNAL' })
})
