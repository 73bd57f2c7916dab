// @module-tag full
/**
 * Programs use S3 while nodes are killed: nothing acknowledged is lost, nothing is half there.
 */
import { createHash, randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import {
  checkByKey,
  explain,
  HistoryRecorder,
  type RegisterInput,
  type RegisterOutput,
  registerModel,
} from '../support/linearizability/index.js'
import type { TestNode } from '../support/processes.js'
import { type S3Answer, S3Client, valuesOf } from '../support/s3-client.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

type Keyed = RegisterInput & { key: string }

const KEYS = ['a', 'b']
const WRITERS = 4
const PART_BYTES = 5 * MIB
const TIMEOUT_MS = 10_000

const etagOf = (bytes: string | Uint8Array) => createHash('md5').update(bytes).digest('hex')

test('S3: killing nodes and leaders loses no objects, and conditional writes stay correct', async () => {
  const cluster = await TestCluster.start(3)
  const [first] = cluster.nodes as [TestNode]
  const created = JSON.parse((await first.ok(['s3', 'key', 'create', '--json'])).stdout)
  const access = { id: created.accessKeyId, secret: created.secretAccessKey }
  /** Returns undefined if nobody knows whether the request had an effect. */
  const send = async (
    node: TestNode | undefined,
    ...[method, target, options = {}]: Parameters<S3Client['send']>
  ): Promise<S3Answer | undefined> => {
    const s3 = new S3Client({ ...access, endpoint: node?.api ?? 'http://127.0.0.1:9' })
    const answer = await s3
      .send(method, target, { ...options, timeoutMs: TIMEOUT_MS })
      .catch(() => undefined)
    return answer !== undefined && answer.status < 500 ? answer : undefined
  }
  expect((await send(first, 'PUT', '/bucket'))?.status).toBe(200)

  let isStopped = false
  const anyNode = () => cluster.running[Math.floor(Math.random() * cluster.running.length)]
  const recorder = new HistoryRecorder<Keyed, RegisterOutput>()
  let values = 0

  /** Reads an object, and replaces it if it is still the same. */
  const change = async (client: number): Promise<void> => {
    const key = KEYS[values % KEYS.length]!
    const reading = recorder.invoke(client, { key, type: 'read' })
    const read = await send(anyNode(), 'GET', `/bucket/${key}`)
    if (read === undefined) return recorder.withdraw(reading)
    const from = read.status === 404 ? null : read.text
    recorder.complete(reading, { type: 'read', value: from })

    const to = `value ${values++}`
    const writing = recorder.invoke(client, { key, type: 'cas', from, to })
    const headers: Record<string, string> =
      from === null ? { 'if-none-match': '*' } : { 'if-match': `"${etagOf(from)}"` }
    const written = await send(anyNode(), 'PUT', `/bucket/${key}`, { body: to, headers })
    if (written === undefined) return
    expect([200, 409, 412]).toContain(written.status)
    // 409 asks the program to try again.
    if (written.status === 409) recorder.withdraw(writing)
    else recorder.complete(writing, { type: 'cas', done: written.status === 200 })
  }

  const objects: { target: string; bytes: Buffer; isAcknowledged: boolean }[] = []
  const uploadInParts = async (): Promise<void> => {
    const node = anyNode()
    const target = `/bucket/large-${objects.length}`
    const bytes = randomBytes(PART_BYTES + 1000)
    const object = { target, bytes, isAcknowledged: false }
    objects.push(object)
    const created = await send(node, 'POST', `${target}?uploads`)
    const [id] = created === undefined ? [] : valuesOf(created, 'UploadId')
    const parts = [bytes.subarray(0, PART_BYTES), bytes.subarray(PART_BYTES)]
    let list = ''
    for (const [i, body] of parts.entries()) {
      const query = `partNumber=${i + 1}&uploadId=${id}`
      if (id === undefined || !(await send(node, 'PUT', `${target}?${query}`, { body }))) return
      list += `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etagOf(body)}</ETag></Part>`
    }
    const body = `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`
    const completed = await send(node, 'POST', `${target}?uploadId=${id}`, { body })
    object.isAcknowledged = completed?.status === 200 && completed.code === ''
  }

  const repeat = async (work: () => Promise<void>) => {
    while (!isStopped) {
      await work()
      await new Promise((resolve) => setTimeout(resolve, 10))
    }
  }
  const working = Promise.all([
    ...Array.from({ length: WRITERS }, (_, client) => repeat(() => change(client))),
    repeat(uploadInParts),
  ])
  working.catch(() => {})
  const goesOn = async () => {
    const before = [values, objects.filter(({ isAcknowledged }) => isAcknowledged).length] as const
    await eventually('more objects', () => {
      const acknowledged = objects.filter(({ isAcknowledged }) => isAcknowledged)
      return values > before[0] + 20 && acknowledged.length > before[1]
    })
  }
  await goesOn()
  for (let round = 0; round < 2; round++) {
    const leader = await cluster.leader()
    const killed = round % 2 === 0 ? leader : cluster.others(leader)[0]!
    await killed.kill('SIGKILL')
    await goesOn()
    await killed.start()
    await cluster.whole()
  }
  isStopped = true
  await working

  const check = checkByKey<string | null, Keyed, RegisterOutput>(
    registerModel,
    recorder.operations,
    ({ key }) => key,
  )
  if (check.verdict !== 'linearizable') throw new Error(`${check.key}: ${explain(check)}`)
  for (const { target, bytes, isAcknowledged } of objects) {
    const found = await send(first, 'GET', target)
    if (!isAcknowledged && found?.status === 404) continue
    expect([target, found?.status, found?.bytes.equals(bytes)]).toEqual([target, 200, true])
  }
})
