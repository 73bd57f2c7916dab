/**
 * A limited user who takes all the connections, calls and bytes that a node on loopback gives. Each
 * loop is bounded.
 */
import { once } from 'node:events'
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { crc32, deflateSync } from 'node:zlib'
import { CALLS_PREFACE, KIND } from '../../src/api-protocol/index.js'
import { sessionOf } from './sessions.js'

const MIB = 1024 * 1024
const TOKENS = 4
const STREAMS = 128

export interface GreedyUser {
  name: string
  leave(): void
}

/** Creates the user, and resolves when the node refuses its calls. */
export async function greedyUser(url: string, ownersToken: string): Promise<GreedyUser> {
  const name = 'greedy'
  const tokens = await prepare(url, ownersToken, name)
  const port = Number(new URL(url).port)
  const sockets: Socket[] = []
  const sessions: ClientHttp2Session[] = []
  let turn = 0
  const authorization = () => `Bearer ${tokens[turn++ % TOKENS]}`
  const head = (line: string, more = '') =>
    `${line} HTTP/1.1\r\nhost: localhost\r\nauthorization: ${authorization()}\r\n${more}\r\n`
  const open = async (...pieces: (string | Uint8Array)[]) => {
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    sockets.push(socket)
    for (const piece of pieces) socket.write(piece)
    await once(socket, 'connect')
    return socket
  }
  /** One connection with all its streams. Their answers are not read. */
  const streams = async (method: string, path: string, type: string, body?: Uint8Array) => {
    const session = connectHttp2(url, { maxSessionMemory: 1024 }).on('error', () => {})
    sessions.push(session)
    await once(session, 'connect')
    for (let i = 0; i < STREAMS; i++) {
      const headers = { ':method': method, ':path': path, 'content-type': type }
      const stream = session.request({ ...headers, authorization: authorization() })
      stream.on('error', () => {})
      // Uploads never end.
      if (method === 'PUT') stream.write(body!)
      else stream.end(body)
    }
    await new Promise((resolve) => session.ping(resolve))
  }

  const ask = (path: string, init: RequestInit = {}) =>
    fetch(`${url}${path}`, {
      ...init,
      headers: { ...init.headers, authorization: authorization() },
    })
  const picture = await ask('/v1/thumbnails/own/picture.png')
  await picture.arrayBuffer()
  const json = { method: 'POST', headers: { 'content-type': 'application/json' } }
  const huge = `{"saved":[${'{},'.repeat(7 * MIB)}{}]}`
  await ask('/dps.api.v1.EditService/SaveFiles', { ...json, body: huge }).catch(() => {})

  for (let i = 0; i < 600; i++) await once(await open(head('GET /v1/session')), 'data')
  const bytes = Buffer.alloc(MIB, 1)
  for (let i = 0; i < 100; i++) await open(head('GET /v1/files/own/large'))
  for (let i = 0; i < 100; i++) {
    await open(head(`PUT /v1/files/own/${i}`, `content-length: ${64 * MIB}\r\n`), bytes)
  }
  const hello = frameHead(KIND.hello, tokens[0]!.length)
  const mostOfFrame = [frameHead(KIND.call, 4 * MIB), bytes, bytes, bytes]
  for (let i = 0; i < 8; i++) await open(CALLS_PREFACE, hello, tokens[0]!, ...mostOfFrame)
  await streams('GET', '/v1/files/own/large', '')
  await streams('PUT', '/v1/files/own/upload', '', bytes)
  const follow = '/dps.api.v1.NamespaceService/FollowChanges'
  const empty = Buffer.from([0, 0, 0, 0, 2, ...Buffer.from('{}')])
  for (let i = 0; i < 12; i++) await streams('POST', follow, 'application/connect+json', empty)
  for (let i = 0; i < 100; i++) await open(CALLS_PREFACE, hello, tokens[0]!, ...mostOfFrame)

  const { status } = await ask('/v1/session')
  if (status !== 429) throw new Error(`the user has not got everything: status ${status}`)
  return {
    name,
    leave() {
      for (const one of [...sockets, ...sessions]) one.destroy()
    },
  }
}

/**
 * Returns tokens of a new user, whose folder has a file with the largest chunks and the largest
 * picture.
 */
async function prepare(url: string, ownersToken: string, name: string): Promise<string[]> {
  const send = async (method: string, path: string, body: string | Uint8Array, headers: object) => {
    const all = { 'content-type': 'application/json', origin: url, ...headers }
    const answer = await fetch(`${url}${path}`, { method, body, headers: all })
    const text = await answer.text()
    if (!answer.ok) throw new Error(`${path}: ${text}`)
    return { text, session: sessionOf(answer) }
  }
  const owner = { authorization: `Bearer ${ownersToken}` }
  const password = 'a password of its own'
  const user = { name, isNew: true, role: 'ROLE_WRITER', paths: ['/own'], password }
  await send('POST', '/dps.api.v1.NamespaceService/Mkdir', '{"path":"/own"}', owner)
  await send('POST', '/dps.api.v1.AccessService/SetUser', JSON.stringify(user), owner)
  const large = Buffer.concat(Array.from({ length: 6 }, (_, i) => Buffer.alloc(4 * MIB, i + 1)))
  await send('PUT', `/v1/files/own/large?chunkSizeBytes=${4 * MIB}`, large, owner)
  await send('PUT', '/v1/files/own/picture.png', blackPng(3800), owner)
  const { session } = await send(
    'POST',
    '/v1/session',
    JSON.stringify({ user: name, password }),
    {},
  )
  const tokens: string[] = []
  for (let i = 0; i < TOKENS; i++) {
    const { text } = await send('POST', '/dps.api.v1.AccessService/CreateToken', '{}', session)
    tokens.push(JSON.parse(text).secret)
  }
  return tokens
}

function frameHead(kind: number, bodyBytes: number): Buffer {
  const head = Buffer.from([0, 0, 0, 0, kind, 0, 0, 0, kind === KIND.hello ? 0 : 1])
  head.writeUInt32BE(bodyBytes)
  return head
}

/** A square picture with 8 bits for each of four channels. */
function blackPng(side: number): Buffer {
  const u32 = (value: number) => Buffer.from(value.toString(16).padStart(8, '0'), 'hex')
  const chunk = (type: string, data: Buffer) => {
    const named = Buffer.concat([Buffer.from(type), data])
    return Buffer.concat([u32(data.length), named, u32(crc32(named))])
  }
  return Buffer.concat([
    Buffer.from('89504e470d0a1a0a', 'hex'),
    chunk('IHDR', Buffer.concat([u32(side), u32(side), Buffer.from([8, 6, 0, 0, 0])])),
    chunk('IDAT', deflateSync(Buffer.alloc(side * (1 + 4 * side)), { level: 1 })),
    chunk('IEND', Buffer.alloc(0)),
  ])
}
