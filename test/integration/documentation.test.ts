// @module-tag full
/** Runs the commands of the pages for users on a cluster, as its readers do. */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { dataDirFixture } from '../format/fixtures.js'
import { commandBlocks, completeWords, hasLine, runPage } from '../support/documented.js'
import { noMountReason } from '../support/mounts.js'
import { allPages, readPage } from '../support/pages.js'
import { ROOT, spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort, TestCluster } from '../support/test-cluster.js'
import { localTree, writeTree } from '../support/trees.js'

/** A home directory with the files that the pages mention. */
function homeWithFiles(): string {
  const home = tempDir('dps-home-')
  mkdirSync(join(home, 'Pictures'))
  writeFileSync(join(home, 'Pictures', 'beach.jpg'), 'a beach')
  writeFileSync(join(home, 'photo.jpg'), 'a photo')
  writeFileSync(join(home, 'plan.txt'), 'a plan')
  return home
}

/** The home directory of a laptop that syncs its documents. */
function homeWithLetter(): string {
  const home = tempDir('dps-home-')
  mkdirSync(join(home, 'Documents'))
  writeFileSync(join(home, 'Documents', 'letter.txt'), 'a letter')
  return home
}

const howTo = (names: string) => names.split(' ').map((name) => `docs/how-to/${name}.md`)

/** In this order: a page may use the files of an earlier one, and `machines` removes a node. */
const CLUSTER_PAGES = [
  ...howTo('files undo share people publish friends monitor'),
  'docs/reference/api.md',
  ...howTo('remote-access machines backup disks'),
]
const ONE_NODE_PAGES = [
  'docs/reference/commands.md',
  'docs/reference/settings.md',
  ...howTo('devices sync recovery update'),
]
/** Each has a test of its own below. */
const OTHER_PAGES = [
  'README.md',
  'docs/tutorial/getting-started.md',
  ...howTo('relay s3 mount install'),
]

const PATIENT = { timeoutMs: 60_000 }

/** Returns a function that replaces each key in a text by its value, one after the other. */
const replacing = (values: Record<string, string>) => (text: string) =>
  Object.entries(values).reduce((all, [from, to]) => all.replaceAll(from, () => to), text)

/** A node that answers by TLS too, and what its reader has. */
async function oneNode() {
  const node = await spawnNode({ flags: ['--api', '0.0.0.0:0'] })
  const home = homeWithFiles()
  const address = `127.0.0.1:${new URL(node.api).port}`
  return { node, home, address, nodes: { only: { dataDir: node.dataDir, home } } }
}

test('documentation: the commands in the user guides work as written', async () => {
  const names = ['desktop', 'laptop', 'nas']
  const cluster = await TestCluster.start(3, (index) => ({ flags: ['--name', names[index]!] }))
  const nodes = Object.fromEntries(
    cluster.nodes.map(({ dataDir }, i) => [
      names[i]!,
      { dataDir, home: i === 0 ? homeWithFiles() : tempDir() },
    ]),
  )
  const problems: string[] = []
  const adapt = replacing({
    'http://127.0.0.1:4180/ca.crt': `${cluster.nodes[0]!.api}/ca.crt`,
    'node remove laptop': 'node remove laptop --yes',
    'add /mnt/big/dps': 'add /mnt/big/dps --capacity 1G',
    '/mnt/big': tempDir(),
  })
  for (const page of CLUSTER_PAGES) problems.push(...(await runPage(page, { nodes, adapt })))
  expect(problems).toEqual([])

  const metrics = await (await fetch(`${cluster.nodes[0]!.api}/metrics`)).text()
  const known = [...metrics.matchAll(/^# TYPE (\w+)/gm)].map(([, name]) => name)
  for (const file of ['alerts.yaml', 'dashboard.json']) {
    const text = readFileSync(join(ROOT, 'deploy/monitoring', file), 'utf8')
    for (const [name] of text.matchAll(/\b(dps|process)_\w+/g)) {
      expect(known, file).toContain(name.replace(/_(bucket|count|sum)$/, ''))
    }
  }

  // The files in `deploy/` give the token to new machines in the same way.
  const [desktop] = cluster.nodes as [TestNode]
  const token = (await desktop.ok(['cluster', 'invite'])).stdout.trim()
  const added = await spawnNode({ env: { DPS_CLUSTER_JOIN: token } })
  const isReady = async () => (await fetch(`${added.api}/ready`)).ok
  await eventually('the new machine has joined by itself', isReady)
  const { clusterId } = await cluster.status(desktop)
  expect(JSON.parse((await added.ok(['status', '--json'])).stdout).cluster.id).toBe(clusterId)
})

test('documentation: the first steps in the README work', async () => {
  const second = await spawnNode()
  const nodes = {
    first: { dataDir: join(tempDir(), 'first'), home: homeWithFiles() },
    second: { dataDir: second.dataDir, home: tempDir() },
    other: { dataDir: join(tempDir(), 'other'), home: tempDir() },
    laptop: { dataDir: join(tempDir(), 'laptop'), home: homeWithLetter() },
  }
  const adapt = replacing({
    // `first-peers.test.ts` runs this block, because it needs the default ports.
    '```sh\nnpx dps-node --background': '```text\n',
    'get dps1…': 'get dps1… --listen /ip4/127.0.0.1/tcp/0',
    '/media/usb': tempDir(),
  })
  expect(await runPage('README.md', { nodes, adapt })).toEqual([])
  expect(readFileSync(join(nodes.second.home, 'photo.jpg'), 'utf8')).toBe('a photo')
  expect(readFileSync(join(nodes.other.home, 'plan.txt'), 'utf8')).toBe('a plan')
  const letter = await eventually(
    'the letter is synced',
    () => second.ok(['cat', '/documents/letter.txt']),
    PATIENT,
  )
  expect(letter.stdout).toBe('a letter')
})

test('documentation: the steps of "Getting started" work', async () => {
  // The setting takes the place of each machine's host name.
  const machine = (name: string, home: string) => ({
    dataDir: join(home, '.dps'),
    home,
    prefix: ['env', `DPS_NODE_NAME=${name}`],
  })
  const nodes = {
    desktop: machine('desktop', homeWithFiles()),
    laptop: machine('laptop', homeWithLetter()),
    nas: machine('nas', tempDir()),
  }
  const adapt = replacing({
    // A file takes the place of the paper.
    'add usb /media/usb/vault': 'add usb /media/usb/vault > words.txt',
    '--to restored': '--to restored < words.txt',
    '/media/usb': tempDir(),
  })
  expect(await runPage('docs/tutorial/getting-started.md', { nodes, adapt })).toEqual([])
  expect(readFileSync(join(nodes.nas.home, 'photo.jpg'), 'utf8')).toBe('a photo')
  const restored = join(nodes.desktop.home, 'restored/documents/letter.txt')
  expect(readFileSync(restored, 'utf8')).toBe('a letter')
})

test('documentation: the commands of the reference pages work', async () => {
  const { node, address, nodes } = await oneNode()
  await node.ok(['mkdir', '/photos'])
  mkdirSync(join(nodes.only.home, 'Documents', 'archive'), { recursive: true })
  const adapt = replacing({
    'export DPS_NODE=https://192.168.1.5:4180 DPS_CA=4f1c… DPS_TOKEN=dps_…': `export DPS_NODE=https://${address} DPS_TOKEN=$(dps-node token create --admin 2>told) $(grep -Eo 'DPS_CA=\\w+' told)`,
    '127.0.0.1:4180': address,
    'dps-node salvage /mnt/disk-a/.dps /mnt/disk-b/.dps': `mkdir disk-a; tar -xf ${dataDirFixture()} -C disk-a; dps-node salvage disk-a`,
  })
  const problems: string[] = []
  for (const page of ONE_NODE_PAGES) {
    const init = { nodes, adapt }
    problems.push(...(await runPage(page, init)))
  }
  expect(problems).toEqual([])
})

test('documentation: the steps to set up a relay work', async () => {
  const { dataDir } = await spawnNode()
  const nodes = {
    home: { dataDir, home: tempDir() },
    relay: { dataDir: join(tempDir(), 'relay'), home: tempDir() },
  }
  const port = await freePort()
  const adapt = replacing({
    'dps-node relay serve': `dps-node relay serve --listen /ip4/127.0.0.1/tcp/${port}`,
    'relay.example.org': `127.0.0.1:${port}`,
    // There is no terminal on which it could ask.
    'relay add dpsrelay1…': 'relay add dpsrelay1… --yes',
  })
  expect(await runPage('docs/how-to/relay.md', { nodes, adapt })).toEqual([])
})

test("documentation: the patterns for a former Syncthing folder leave out only Syncthing's files", async () => {
  const [, recipe] = /add the patterns? (.*)/i.exec(readPage('docs/how-to/files.md'))!
  const patterns = recipe!.match(/(?<=`)\/[^`]+(?=`)/g)!
  const own = {
    '.dpsignore': `${patterns.join('\n')}\n`,
    '.storybook/main.js': 'stories',
    '.streamlit/config.toml': 'settings',
    '.stylelintrc': 'rules',
  }
  const syncthings = {
    '.stfolder/marker': 'marker',
    '.stfolder.removed-20261222-090000/marker': 'former marker',
    '.stignore': 'patterns',
    '.stversions/plan.txt': 'an old plan',
  }
  const [folder, fetched] = [tempDir(), join(tempDir(), 'fetched')]
  writeTree(folder, { ...own, ...syncthings })
  const node = await spawnNode()
  await node.ok(['sync', 'add', folder, '/project'])
  await node.ok(['sync', 'run', folder])
  await node.ok(['get', '/project', '-o', fetched])
  expect(localTree(fetched)).toEqual(own)
})

test('documentation: restored members catch up or fence themselves, and a clone is reported', async () => {
  const cluster = await TestCluster.start(3, (index) => ({ flags: ['--name', `node${index}`] }))
  const [a, b, c] = cluster.nodes as [TestNode, TestNode, TestNode]
  const copyOf = ({ dataDir }: TestNode) => {
    const copy = join(tempDir(), 'copy')
    const lock = join(dataDir, 'lock')
    const filter = (path: string) => !/(ballast|\.sock|api\.json)$/.test(path) && path !== lock
    cpSync(dataDir, copy, { recursive: true, filter })
    return copy
  }
  const restore = ({ dataDir }: TestNode, copy: string) => {
    rmSync(dataDir, { recursive: true })
    cpSync(copy, dataDir, { recursive: true })
  }
  const says = (node: TestNode, text: string) =>
    eventually(text, async () => (await node.run(['status'])).stdout.includes(text), PATIENT)
  await a.ok(['policy', 'set', 'default', '--replicas', '3'])
  await Promise.all(cluster.nodes.map((node) => node.kill()))
  const [oldA, oldB, oldC] = cluster.nodes.map(copyOf) as [string, string, string]
  await Promise.all(cluster.nodes.map((node) => node.start()))
  await cluster.leader()
  await eventually('node0 leads', () => a.ok(['cluster', 'transfer', 'node0']))
  await c.ok(['put', '-', '/letter.txt'], { input: 'a letter' })

  // One member: the cluster still counts it as a holder of the file.
  await c.kill()
  restore(c, oldC)
  await c.start()
  await cluster.whole()
  const isWhole = async () => (await c.run(['verify'])).code === 0
  await eventually('it has its files again', isWhole, PATIENT)

  const clone = await spawnNode({ dataDir: copyOf(c) })
  for (const node of [a, c, clone]) await says(node, 'The data directory of node2 was cloned')
  await clone.kill()

  // The majority: only the third member has the file and its chunks.
  await Promise.all(cluster.nodes.map((node) => node.kill()))
  restore(a, oldA)
  restore(b, oldB)
  await Promise.all([a.start(), b.start()])
  await a.ok(['mkdir', '/new'])
  await c.start()
  await says(c, 'this node has stopped participating')
  const recovered = await c.ok(['recover', '--force', '--continue-from', 'elsewhere'])
  const [folder] = /\/recovered-[\d-]+$/m.exec(recovered.stdout)!
  expect((await b.ok(['cat', `${folder}/letter.txt`])).stdout).toBe('a letter')
})

test('documentation: the S3 commands work', async ({ skip }) => {
  if (spawnSync('sh', ['-c', 'command -v aws']).status !== 0) return skip('there is no `aws`')
  const { address, nodes } = await oneNode()
  const adapt = (page: string) =>
    replacing({
      '127.0.0.1:4180': address,
      '192.168.1.5:9000': address,
      // Each block has a new shell.
      'sh\naws ': 'sh\n. ./s3.env; aws ',
      '$ AWS_CA': '$ . ./s3.env; AWS_CA',
      // The page speaks of an object that was stored and removed before.
      '$ dps-node trash ls':
        '$ . ./s3.env; aws s3 mb s3://backups; aws s3 cp plan.txt s3://backups/2026/db.dump; aws s3 rm s3://backups/2026/db.dump; dps-node trash ls',
    })(page)
  expect(await runPage('docs/how-to/s3.md', { nodes, adapt })).toEqual([])
})

test('documentation: the mount commands work', async ({ skip }) => {
  if (noMountReason !== undefined) return skip(noMountReason)
  const { node, home, nodes } = await oneNode()
  const mnt = tempDir()
  for (const name of ['dps', 'photos']) {
    mkdirSync(join(mnt, name))
    cleanUp(async () => void (await node.run(['umount', '--lazy', join(mnt, name)])))
  }
  await node.ok(['mkdir', '/photos'])
  await node.ok(['put', '-', '/report.odt'], { input: 'a report' })
  await node.ok(['history', 'seal'])
  const adapt = replacing({
    '/mnt/': `${mnt}/`,
    '2026-12-22T09:00': `"$(ls ${mnt}/dps/.history | tail -1)"`,
  })
  expect(await runPage('docs/how-to/mount.md', { nodes, adapt })).toEqual([])
  expect(readFileSync(join(home, 'report.odt'), 'utf8')).toBe('a report')
})

test('documentation: wrong output and unknown words are detected', () => {
  const text = '<!-- on nas -->\n```console\n$ dps-node cat z…\nhello…\n```\n'
  const [block] = commandBlocks(text)
  expect(block).toMatchObject({ line: 3, on: 'nas', commands: 'dps-node cat z…' })
  expect(completeWords(block!.commands, 'added zOne a\nadded zTwo b\n')).toBe('dps-node cat zTwo')
  expect(hasLine('hello  world\n', block!.output[0]!)).toBe(true)
  expect(hasLine('oh, hello\n', block!.output[0]!)).toBe(false)
})

test('documentation: each command block is run, or states why it is skipped', () => {
  const run = [...CLUSTER_PAGES, ...ONE_NODE_PAGES, ...OTHER_PAGES]
  for (const page of allPages()) {
    const text = readPage(page)
    expect(text, `${page}: commands need sh or console`).not.toMatch(/```(bash|shell|zsh)$/m)
    for (const { notRun, line } of commandBlocks(text)) {
      if (notRun === undefined && run.includes(page)) continue
      expect(notRun?.length ?? 0, `${page}:${line}`).toBeGreaterThan(15)
    }
  }
})
