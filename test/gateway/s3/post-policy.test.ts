/** The policy that the holder of a key signs for a form. */
import { expect, test } from 'vitest'
import { checkPolicy } from '../../../src/gateway/s3/post-policy.js'

const expiration = '2026-01-02T00:00:00Z'
const END = Date.UTC(2026, 0, 2)
const encoded = (policy: unknown) => Buffer.from(JSON.stringify(policy)).toString('base64')
const refusal = (s3Code: string) => expect.objectContaining({ s3Code })

function check(conditions: unknown[], fields: Record<string, string> = {}, nowMs = END - 1) {
  return checkPolicy(encoded({ expiration, conditions }), new Map(Object.entries(fields)), nowMs)
}

test('a policy expires at its expiration time', () => {
  expect(check([])).toEqual({ bytesMin: 0, bytesMax: Number.POSITIVE_INFINITY })
  expect(() => check([], {}, END)).toThrow(refusal('AccessDenied'))
})

test('a policy limits the size', () => {
  expect(check([['content-length-range', 0, '9']])).toEqual({ bytesMin: 0, bytesMax: 9 })
  expect(check([['content-length-range', 5, 5]])).toEqual({ bytesMin: 5, bytesMax: 5 })
})

test.each<[condition: unknown, field: string, allowed: string, refused: string[]]>([
  [{ bucket: 'b' }, 'bucket', 'b', ['bb', '']],
  [['EQ', '$Key', 'a'], 'key', 'a', ['ab', 'A']],
  [['starts-with', '$key', 'in/'], 'key', 'in/a,b', ['out/in/', 'in']],
  [
    ['starts-with', '$Content-Type', 'image/'],
    'content-type',
    'image/png, image/gif',
    ['image/png,text/html'],
  ],
])('the condition %j is enforced', (condition, field, allowed, refused) => {
  check([condition], { [field]: allowed })
  expect(() => check([condition])).toThrow(refusal('AccessDenied'))
  for (const value of refused) {
    expect(() => check([condition], { [field]: value }), value).toThrow(refusal('AccessDenied'))
  }
})

test('a condition without a dollar sign is never met', () => {
  expect(() => check([['eq', 'xkey', 'a']], { key: 'a' })).toThrow(refusal('AccessDenied'))
})

test('each field needs a condition, except the signature and ignored fields', () => {
  check([], { policy: 'p', 'x-amz-signature': 's', 'x-ignore-me': '1' })
  for (const name of ['acl', 'x-amz-meta-file', 'filename']) {
    expect(() => check([], { [name]: 'x' }), name).toThrow(refusal('AccessDenied'))
  }
})

test.each<[unknown]>([
  ['key'],
  [null],
  [[]],
  [{}],
  [{ a: '1', b: '2' }],
  [{ a: 1 }],
  [['ends-with', '$key', '']],
  [['eq', '$key', '', '']],
  [['eq', '$key', 1]],
  [['eq', 1, '']],
  [['content-length-range', -1, 5]],
  [['content-length-range', 6, 5]],
  [['content-length-range', 0, 'many']],
])('%j is not a valid condition', (condition) => {
  expect(() => check([condition])).toThrow(refusal('InvalidPolicyDocument'))
})

test.each([
  '',
  `${encoded({ expiration, conditions: [] })}!`,
  Buffer.from('{').toString('base64'),
  encoded({ conditions: [] }),
  encoded({ expiration }),
  encoded({ expiration, conditions: {} }),
  encoded({ expiration, conditions: [], more: 1 }),
  encoded({ expiration: [expiration], conditions: [] }),
  encoded({ expiration: '2026-01-02T00:00:00', conditions: [] }),
  encoded({ expiration: '2026-13-02T00:00:00Z', conditions: [] }),
])('the malformed policy %# is rejected', (policy) => {
  expect(() => checkPolicy(policy, new Map(), 0)).toThrow(refusal('InvalidPolicyDocument'))
})
