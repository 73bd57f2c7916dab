// @module-tag slow
/** What a replica does when the check of its tables finds damage while it runs. */
import { sign } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { TableScrubber } from '../../src/leveldb/index.js'
import { newSeal } from '../../src/metadata/seals/index.js'
import { SIGNERS } from '../signed-history/support.js'
import { eventually } from '../support/temp.js'
import { LocalNodes } from './local-nodes.js'
import { putLinks } from './machine-support.js'

test.each([
  ['state-0', 'state.damaged'],
  ['pages', 'pages.damaged'],
  [join('pages', 'index'), 'pages.damaged'],
])(
  'scrubbing: a corrupt table in %s is quarantined, and its content is restored',
  async (name, aside) => {
    const signerOf = (peerId: string) => {
      const { key } = SIGNERS.find((signer) => signer.peerId === peerId)!
      return { peerId, sign: (bytes: Uint8Array) => new Uint8Array(sign(null, bytes, key)) }
    }
    const open = vi.spyOn(TableScrubber.prototype, 'open')
    onTestFinished(() => open.mockRestore())
    const nodes = new LocalNodes({ signerOf })
    const [a, b, c] = await Promise.all(SIGNERS.map(({ peerId }) => nodes.start(peerId)))
    await nodes.join(b!, a!)
    await nodes.join(c!, a!)
    await a!.metadata.execute(putLinks(0, 3))
    const { index } = await a!.metadata.execute(newSeal())
    const hasAll = async () => {
      const { replica } = c!.current
      if (replica === undefined || replica.machine.appliedIndex < index) return false
      const { versions } = await replica.pages.open()
      return versions.some((version) => version.index === index)
    }
    await eventually('it has sealed', hasAll)
    await eventually('all vote', () => c!.current.replica!.machine.mark.configuration.voters[2])
    const raft = join(c!.root, 'raft')
    const [, , onCorruption] = open.mock.calls.findLast(([path]) => path === join(raft, name))!
    onCorruption(new DpsError('DATA_LOSS', 'a table is damaged'))
    await eventually('it is set aside', () => existsSync(join(raft, aside)))
    await eventually('it has everything again', hasAll)
    expect(c!.current.replica!.machine.isCorrupt).toBe(false)
  },
)
