// @module-tag full
/** Google's gRPC library for Python as a client. */
import { execFileSync, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT, spawnNode } from '../support/processes.js'

const PACKAGES = ['grpcio', 'grpcio-health-checking', 'grpcio-reflection']

/** Installs the packages where only this test finds them. */
function installed(): string | undefined {
  const target = join(ROOT, 'node_modules/.cache/python')
  const env = { ...process.env, PYTHONPATH: target }
  const has = () => spawnSync('python3', ['-c', 'import grpc_reflection, grpc_health'], { env })
  if (has().status === 0) return target
  const install = ['-m', 'pip', 'install', '--quiet', '--upgrade', '--target', target, ...PACKAGES]
  spawnSync('python3', install, { timeout: 120_000 })
  if (has().status === 0) return target
  process.stderr.write(`SKIPPED  gRPC from Python: can't install ${PACKAGES.join(', ')}\n`)
  return undefined
}

const packages = installed()

test.skipIf(packages === undefined)(
  'Python finds all methods by reflection, and calls them',
  async () => {
    const node = await spawnNode()
    const script = join(import.meta.dirname, 'grpc_client.py')
    const mib = 64
    const output = execFileSync('python3', [script, new URL(node.api).host, node.token, `${mib}`], {
      env: { ...process.env, PYTHONPATH: packages },
      encoding: 'utf8',
    })
    const result = JSON.parse(output)
    expect(result).toMatchObject({
      health: 1,
      watched: 1,
      made: { path: '/from/python', created: true },
      listed: [{ entries: [{ path: '/from/python', kind: 'ENTRY_KIND_DIRECTORY' }] }],
      streamed: { size: mib * 1024 * 1024, same: true, part: '000000' },
      error: ['NOT_FOUND', '/none does not exist'],
      refused: 'UNAUTHENTICATED',
    })
    expect(result.services).toContain('dps.api.v1.NamespaceService')
    expect(result.services).toContain('grpc.health.v1.Health')
  },
)
