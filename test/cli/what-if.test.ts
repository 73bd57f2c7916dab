/** `node what-if`. */
import { expect, test } from 'vitest'
import type { ClusterMonitor } from '../../src/gateway/index.js'
import { fakeNode } from './support.js'

const outcome = {
  summary: 'No files would be lost, and the drive would keep working',
  failed: ['p1'],
  unreadableBytes: 0,
  votersLeft: 2,
  votersNeeded: 2,
  electsLeader: true,
  failuresTolerated: 1,
  failuresToleratedAfterRepair: 2,
  copyBytes: 2 ** 30,
  receivers: ['p2'],
  seconds: 90,
  usableBytes: 2 ** 41,
  usableBytesThen: 2 ** 40,
}

test('node what-if: shows what would happen without changing anything', async () => {
  const asked: unknown[] = []
  const whatIf: ClusterMonitor['whatIf'] = async (failure) => {
    asked.push(failure)
    return outcome
  }
  const node = await fakeNode({ monitor: { whatIf }, copies: { nodes: () => [] } })
  const { stdout } = await node.cli(['node', 'what-if', 'nas', 'pi', '--zone', 'attic'])
  expect(asked).toEqual([{ nodes: ['nas', 'pi'], zone: 'attic', disk: '' }])
  expect(stdout.split('\n')).toEqual([
    'No files would be lost, and the drive would keep working',
    'Unreadable  nothing',
    'Changes     possible, after another leader is elected',
    'Can lose    1 more, 2 after the repair',
    'To copy     1.0 GiB to p2, done in about 1m 30s',
    'Free space  1.0 TiB for files (currently 2.0 TiB)',
    '',
  ])
  const json = await node.cli(['node', 'what-if', 'nas', '--json'])
  expect(JSON.parse(json.stdout)).toEqual(outcome)
  const { code, stderr } = await node.cli(['node', 'what-if'])
  expect(code).toBe(2)
  expect(stderr).toContain('specify the node, zone or disk whose failure')
})
