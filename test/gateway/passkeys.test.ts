/** Logins with passkeys: what the node accepts. */
import { createHash, generateKeyPairSync, type KeyPairKeyObjectResult, sign } from 'node:crypto'
import { expect, test } from 'vitest'
import { Passkeys, readPublicKey } from '../../src/gateway/access/passkeys.js'

const HOST = 'nas.lan:4180'
const sha256 = (data: string | Uint8Array) => createHash('sha256').update(data).digest()

interface Change {
  type?: string
  challenge?: string
  origin?: string
  /** The site for which the device thinks that it signs. */
  relyingParty?: string
  /** 1: the person has touched the device. 4: it has seen their finger or PIN. */
  flags?: number
}

/** A node, and a device with one passkey that the node knows. */
function world(keys: KeyPairKeyObjectResult = generateKeyPairSync('ec', { namedCurve: 'P-256' })) {
  let nowMs = 1_000_000
  const node = new Passkeys({ now: () => nowMs })
  const { privateKey, publicKey } = keys
  const id = Buffer.from('my phone')
  const known = [{ id, publicKey: publicKey.export({ format: 'der', type: 'spki' }) }]
  /** What a browser would send. */
  const prove = ({
    type = 'webauthn.get',
    challenge = node.createChallenge(),
    origin = `https://${HOST}`,
    relyingParty = 'nas.lan',
    flags = 5,
  }: Change = {}) => {
    const clientData = Buffer.from(JSON.stringify({ type, origin, challenge }))
    const data = Buffer.concat([sha256(relyingParty), Buffer.from([flags, 0, 0, 0, 0])])
    const hash = privateKey.asymmetricKeyType === 'ed25519' ? null : 'sha256'
    const signature = sign(hash, Buffer.concat([data, sha256(clientData)]), privateKey)
    return {
      id: id.toString('base64url'),
      clientData: clientData.toString('base64url'),
      authenticatorData: data.toString('base64url'),
      signature: signature.toString('base64url'),
    }
  }
  const accepts = (proof: ReturnType<typeof prove>, passkeys = known) =>
    node.accepts(proof, passkeys, HOST)
  return { node, known, prove, accepts, wait: (ms: number) => (nowMs += ms) }
}

test('a passkey works once with each challenge', async () => {
  const { prove, accepts } = world()
  const proof = prove()
  expect(await accepts(proof, [])).toBe(false)
  expect(await Promise.all([accepts(proof), accepts(proof)])).toContain(false)
  expect(await accepts(prove())).toBe(true)
  expect(await accepts(proof)).toBe(false)
})

test('a used challenge cannot be replayed in another encoding', async () => {
  const { node, prove, accepts } = world()
  const challenge = node.createChallenge()
  expect(await accepts(prove({ challenge }))).toBe(true)
  expect(await accepts(prove({ challenge: `${challenge}=` }))).toBe(false)
})

test.each([
  ['Ed25519', () => generateKeyPairSync('ed25519')],
  ['RSA', () => generateKeyPairSync('rsa', { modulusLength: 2048 })],
])('a passkey with %s works', async (_, generate) => {
  const { prove, accepts } = world(generate())
  expect(await accepts({ ...prove(), signature: prove().signature })).toBe(false)
  expect(await accepts(prove())).toBe(true)
})

test("the passkey is found among its user's other passkeys, and works without TLS", async () => {
  const { known, prove, accepts } = world()
  const all = [{ ...world().known[0]!, id: Buffer.from('my key') }, ...known]
  expect(await accepts(prove({ origin: `http://${HOST}` }), all)).toBe(true)
})

test('a challenge expires after five minutes, and must come from this node', async () => {
  const { node, prove, accepts, wait } = world()
  const [first, second] = [node.createChallenge(), node.createChallenge()]
  wait(5 * 60_000 - 1)
  expect(await accepts(prove({ challenge: first }))).toBe(true)
  expect(await accepts(prove({ challenge: world().node.createChallenge() }))).toBe(false)
  expect(await accepts(prove({ challenge: '' }))).toBe(false)
  wait(1)
  // The end of a new challenge, with the seal of the old one.
  const forged = Buffer.from(node.createChallenge(), 'base64url')
  Buffer.from(second, 'base64url').copy(forged, 8, 8)
  expect(await accepts(prove({ challenge: forged.toString('base64url') }))).toBe(false)
  expect(await accepts(prove({ challenge: second }))).toBe(false)
})

test.each<[string, Change]>([
  ['on the page of another site', { origin: 'https://evil.example' }],
  ['on a page at another port', { origin: 'https://nas.lan:8080' }],
  ['for another relying party', { relyingParty: 'evil.example' }],
  ['for a new passkey', { type: 'webauthn.create' }],
  ['without a finger or PIN', { flags: 1 }],
  ['without a touch', { flags: 4 }],
])('a signature %s is rejected without consuming the challenge', async (_, change) => {
  const { node, prove, accepts } = world()
  const challenge = node.createChallenge()
  expect(await accepts(prove({ ...change, challenge }))).toBe(false)
  expect(await accepts(prove({ challenge }))).toBe(true)
})

test('garbage and signatures from another key are rejected', async () => {
  const { prove, accepts } = world()
  expect(await accepts({ ...prove(), signature: world().prove().signature })).toBe(false)
  expect(await accepts({ ...prove(), clientData: '' })).toBe(false)
  expect(await accepts({ ...prove(), authenticatorData: '' })).toBe(false)
  expect(() => readPublicKey(new Uint8Array(9))).toThrow('this kind of passkey is not supported')
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'secp256k1' })
  const der = publicKey.export({ format: 'der', type: 'spki' })
  expect(() => readPublicKey(der)).toThrow('this kind of passkey is not supported')
})
