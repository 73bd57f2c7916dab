// @module-tag full
/** Real git in a synced folder: its housekeeping asks nothing, and the loss of its history does. */
import { execFileSync } from 'node:child_process'
import { beforeAll, expect, test, vi } from 'vitest'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { ask, type Computer, expectNoQuestion, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('git')
})

const git = (computer: Computer, script: string) =>
  execFileSync('bash', ['-ec', script], {
    cwd: computer.pair.local,
    stdio: 'pipe',
    env: {
      PATH: process.env.PATH,
      GIT_CONFIG_NOSYSTEM: '1',
      ...Object.fromEntries(
        ['AUTHOR', 'COMMITTER'].flatMap((who) => [
          [`GIT_${who}_NAME`, 'x'],
          [`GIT_${who}_EMAIL`, 'x@example.org'],
        ]),
      ),
    },
  })
const commits = (name: string) =>
  `for i in $(seq 9); do echo ${name} $i >${name}$i; git add ${name}$i; git commit -m $i; done`
async function repository() {
  const pair = await syncedPair(peer, {})
  git(pair.a, `git init --template= -b main; ${commits('a')}`)
  await expectNoQuestion(pair.a, pair.b)
  return pair
}

test('gc, repack and prune need no confirmation, but removing the packed history does', async () => {
  const { drive, a, b } = await repository()
  const steps = [
    'for i in $(seq 25); do git tag t$i; echo $i | git hash-object -w --stdin; done',
    'git prune',
    'git gc',
    'for i in $(seq 25); do echo x$i | git hash-object -w --stdin; done',
    'git gc --prune=now',
    commits('b'),
    'git repack -ad',
  ]
  for (const step of steps) {
    git(a, step)
    await expectNoQuestion(a, b)
  }
  git(b, 'git fsck --strict')
  expect(b.tree()).toEqual(a.tree())
  const before = await drive.tree()
  a.remove('.git')
  expect((await ask(a)).removed).toBeLessThan(20)
  expect(await drive.tree()).toEqual(before)
})

test('loose objects are kept until their pack has arrived', async () => {
  const { drive, a } = await repository()
  const before = Object.keys(await drive.tree()).filter((path) => !path.endsWith('/'))
  git(a, 'git repack -d')
  const open = a.disk.open.bind(a.disk)
  vi.spyOn(a.disk, 'open').mockImplementation((path) => open(path.replace(/\.pack$/, '.pack/no')))
  expect((await a.sync()).halt).toBeUndefined()
  expect(Object.keys(await drive.tree())).toEqual(expect.arrayContaining(before))
})

test.each([
  ['rm -rf of the objects', 'rm -rf .git/objects/*'],
  [
    'rm -rf of all but the last commit',
    'find .git/objects -type f ! -name $(git rev-parse HEAD | cut -c3-) -delete',
  ],
  [
    'rm -rf of the objects that a fetched pack needs',
    'printf "HEAD\\n^HEAD~\\n" | git pack-objects --revs .git/objects/pack/pack; rm -rf .git/objects/??',
  ],
  [
    'ransomware with new names',
    'for f in .git/objects/??/*; do head -c 99 /dev/urandom >$f.x; rm -f $f; done',
  ],
  [
    'a pack that is damaged',
    'git repack -d; for f in .git/objects/pack/*.pack; do rm -f $f; echo no >$f; done',
  ],
])('%s needs confirmation on each computer', async (_, script) => {
  const { a, b } = await repository()
  git(a, script)
  await ask(a)
  await a.answer('apply')
  await a.sync()
  await ask(b)
  git(b, 'git cat-file -p HEAD~8:a1')
})
