// @module-tag slow
/** One command on each side: tickets, and peers that have no data directory. */
import { randomBytes } from 'node:crypto'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parseTicket } from '../../src/cli/api/ticket-codec.js'
import { jsonLines, spawnNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { publishTemporarily, runTemporary } from '../support/temporary-peers.js'

function fileOf(sizeBytes: number, folder = tempDir(), name = 'photo.jpg') {
  const [path, bytes] = [join(folder, name), randomBytes(sizeBytes)]
  writeFileSync(path, bytes)
  return { path, bytes }
}

const isIn = (path: string, { bytes }: { bytes: Buffer }) => readFileSync(path).equals(bytes)

test('tickets: a file is transferred between temporary peers, and neither keeps anything', async () => {
  const [file, cwd, dataDir] = [fileOf(9_000_000), tempDir(), join(tempDir(), 'dps')]
  const env = { DPS_PATH: dataDir }
  const publisher = await publishTemporarily([file.path], { env })
  const { ticket } = publisher
  expect(publisher.stderr).toContain('It stores nothing')
  const get = (...flags: string[]) => runTemporary(['get', ticket, ...flags], { cwd, env })
  expect(await get()).toMatchObject({ code: 0, stdout: 'saved photo.jpg (8.6 MiB)\n', stderr: '' })
  expect(isIn(join(cwd, 'photo.jpg'), file)).toBe(true)
  await eventually('it is shown', () => /127\.0\.0\.1\)? is fetching/.test(publisher.stderr))
  expect((await get()).stderr).toContain('photo.jpg already exists')

  // Even with --force, the name leads nowhere else.
  const elsewhere = tempDir()
  rmSync(join(cwd, 'photo.jpg'))
  symlinkSync(elsewhere, join(cwd, 'photo.jpg'))
  expect((await get('--force')).code).toBe(0)
  expect(readdirSync(elsewhere)).toEqual([])

  const { bytes } = await runTemporary(['cat', ticket, '--offset', '300000', '--length', '5000000'])
  expect(bytes.equals(file.bytes.subarray(300_000, 5_300_000))).toBe(true)
  expect(await publisher.interrupt()).toBe(0)
  expect([readdirSync(cwd), existsSync(dataDir)]).toEqual([['photo.jpg'], false])
  const late = await get('-o', 'late', '--timeout', '1s')
  expect(late.stderr).toMatch(/the publisher is not responding at \/ip4\/127\.0\.0\.1.*mDNS/)
})

test('tickets: a folder is served without excluded files, and a changed file is reported on both sides', async () => {
  const [folder, cwd] = [join(tempDir(), 'album'), tempDir()]
  mkdirSync(join(folder, 'sub'), { recursive: true })
  const sizes = { empty: 0, small: 100, 'sub/large': 1_000_000, changed: 600_000, '.env': 10 }
  const files = new Map(
    Object.entries(sizes).map(([name, size]) => [name, fileOf(size, folder, name)]),
  )
  writeFileSync(join(folder, 'twin'), files.get('changed')!.bytes)
  const publisher = await publishTemporarily(['-r', '-Q', folder])
  expect(publisher.stdout).toBe(`${parseTicket(publisher.ticket).cid}\n`)
  const secret = await runTemporary(['publish', '--only-hash', '-Q', files.get('.env')!.path])
  const bootstrap = parseTicket(publisher.ticket).publisher.addrs[0]!
  const guess = ['cat', secret.stdout.trim(), '--bootstrap', bootstrap, '--timeout', '2s']
  expect((await runTemporary(guess)).stderr).toContain('no peer that has')

  // Its twin still has the chunks.
  fileOf(600_000, folder, 'changed')
  expect((await runTemporary(['get', publisher.ticket], { cwd })).code).toBe(0)
  for (const [name, file] of files)
    if (name !== '.env') expect(isIn(join(cwd, 'album', name), file)).toBe(true)
  expect(publisher.stderr).toMatch(/changed has been changed or removed since it was published/)

  rmSync(join(folder, 'sub'), { recursive: true })
  const again = await runTemporary(['get', publisher.ticket, '-o', 'again'], { cwd })
  expect(again.code).toBe(3)
  expect(again.stderr).toContain('skipped sub/large: the publisher has changed or removed the file')
  expect(isIn(join(cwd, 'again/small'), files.get('small')!)).toBe(true)
})

test('tickets: nodes and temporary peers produce the same CID, and fetch from each other', async () => {
  const [file, other, cwd] = [fileOf(700_000), fileOf(700_000), tempDir()]
  const node = await spawnNode()
  const events = jsonLines((await node.ok(['publish', '--json', file.path])).stdout)
  const { ticket, cid } = events.find(({ event }) => event === 'ticket') as Record<string, string>
  expect((await runTemporary(['get', ticket!], { cwd })).code).toBe(0)
  expect(isIn(join(cwd, 'photo.jpg'), file)).toBe(true)

  // The node has never met this publisher, and stores what it fetches.
  const publisher = await publishTemporarily(['-q', other.path, file.path, '--name', 'other.jpg'])
  expect(publisher.stdout.split('\n')[1]).toBe(cid)
  await node.ok(['get', publisher.ticket], { cwd })
  await publisher.interrupt()
  expect(isIn(join(cwd, 'other.jpg'), other)).toBe(true)
  expect(
    (await node.ok(['cat', parseTicket(publisher.ticket).cid])).bytes.equals(other.bytes),
  ).toBe(true)
  expect((await node.ok(['swarm', 'addrs'])).stdout).toBe('')
})

test('tickets: a bare CID is found through a bootstrap node that stores nothing itself', async () => {
  const file = fileOf(300_000)
  const bootstrap = ['--bootstrap', (await spawnNode()).addrs[0]!]
  const { ticket } = await publishTemporarily([file.path, ...bootstrap])
  const { bytes } = await runTemporary(['cat', parseTicket(ticket).cid, ...bootstrap])
  expect(bytes.equals(file.bytes)).toBe(true)
})

test('tickets: a folder whose publisher has exited fails once, and the next get resumes it', async () => {
  const [folder, cwd] = [join(tempDir(), 'album'), tempDir()]
  mkdirSync(folder)
  const first = fileOf(10_000_000, folder, '0-first')
  const others = Array.from({ length: 500 }, (_, at) => fileOf(40_000, folder, `other-${at}`))
  const slow = await publishTemporarily(['-r', folder], {
    env: { DPS_EXCHANGE_UPLOAD_LIMIT: '2MB' },
  })
  const tooMany = await runTemporary(['get', slow.ticket, '--max-entries', '100'], { cwd })
  expect(tooMany.stderr).toContain('more than 100 entries')
  const getting = runTemporary(['get', slow.ticket, '--timeout', '5s'], { cwd })
  const sizeOfFirst = () => statSync(join(cwd, readdirSync(cwd)[0]!, '0-first')).size
  await eventually('a part is written', () => sizeOfFirst() > 0)
  await slow.interrupt()
  const { stderr } = await getting
  expect(stderr).toContain('run the command again')
  expect(stderr).not.toContain('skipped')

  const { ticket } = await publishTemporarily(['-r', folder])
  const [summary] = jsonLines((await runTemporary(['get', ticket, '--json'], { cwd })).stdout)
  expect(summary!.resumedBytes).toBeGreaterThan(0)
  expect(readdirSync(cwd)).toEqual(['album'])
  expect([
    isIn(join(cwd, 'album/0-first'), first),
    isIn(join(cwd, 'album/other-499'), others[499]!),
  ]).toEqual([true, true])
})

test('tickets: a fetched folder that lists a private file does not make that file public', async () => {
  const [folder, cwd] = [join(tempDir(), 'bait'), tempDir()]
  mkdirSync(folder)
  const [secret, harmless] = [fileOf(300_000, folder, 'guess'), fileOf(300_000)]
  const node = await spawnNode()
  await node.ok(['put', secret.path, '/secret'])
  let printed = ''
  for (const path of [folder, harmless.path]) {
    const publisher = await publishTemporarily(['-r', path])
    await node.ok(['get', publisher.ticket], { cwd })
    await publisher.interrupt()
    printed += publisher.stdout
  }
  const catAsStranger = (name: string) => {
    const cid = new RegExp(`^added (\\S+) ${name}$`, 'm').exec(printed)![1]!
    return runTemporary(['cat', cid, '--bootstrap', node.addrs[0]!, '--timeout', '8s'])
  }
  expect((await catAsStranger('photo.jpg')).bytes.equals(harmless.bytes)).toBe(true)
  expect((await catAsStranger('bait/guess')).stderr).toContain('no peer that has')
})
