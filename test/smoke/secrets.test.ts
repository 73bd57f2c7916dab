/** Plants every kind of secret, and searches all that the program prints. */
import { expect, test } from 'vitest'
import { envNameOf, settingsTable } from '../../src/config/index.js'
import { spawnNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'

/**
 * The value of each secret setting, and the part of it that must stay hidden. Nothing listens on
 * port 1.
 */
const PLANTED: Record<string, [value: string, secret: string]> = {
  'api.shared_key': ['5ec2e7'.padEnd(64, 'a'), '5ec2e7aaaa'],
  'openid.client_secret': ['plantedOpenId', 'plantedOpenId'],
  's3.secret_key': ['plantedS3Secret', 'plantedS3Secret'],
  'cluster.join': ['dpsjoin1PantedTicket', 'PantedTicket'],
  'alerts.webhook': ['http://127.0.0.1:1/plantedHook', 'plantedHook'],
  'alerts.mail_server': ['smtp://mira:plantedMail@127.0.0.1:1', 'plantedMail'],
  'log.traces': ['http://mira:plantedTraces@127.0.0.1:1', 'plantedTraces'],
}

test('no output contains a secret', async () => {
  const secretKeys = settingsTable().filter(({ shape }) => shape.isSecret)
  expect(secretKeys.map(({ key }) => key).sort()).toEqual(Object.keys(PLANTED).sort())
  const env = Object.fromEntries([
    ...Object.entries(PLANTED).map(([key, [value]]) => [envNameOf(key), value]),
    ['DPS_S3_ACCESS_KEY', 'admin'],
  ])
  // With an invitation, the node would do nothing but try to join.
  const { DPS_CLUSTER_JOIN: _, ...ofNode } = env
  const node = await spawnNode({
    spawnsCommands: true,
    env: { ...ofNode, DPS_ALERTS_MAIL: 'mira@example.org', DPS_LOG_LEVEL: 'debug' },
  })
  const { token } = JSON.parse((await node.ok(['token', 'create', '--json'])).stdout)
  const headers = { authorization: `Bearer ${token}` }
  expect((await fetch(`${node.api}/v1/sharex/${token}`, { headers })).status).toBe(404)
  await fetch(`${node.api}/v1/shared/${token}/a`, { method: 'PATCH', headers })
  await eventually('the node has failed to use its secrets', () =>
    ['unknown path', 'dropping spans', "can't send alerts to"].every((text) =>
      node.log.includes(text),
    ),
  )

  const commands = [
    'diag',
    'diag workers',
    'status',
    'audit',
    'config show',
    'config show --json',
    'config get alerts',
  ]
  const results = await Promise.all([
    ...commands.map((command) => node.run(command.split(' '), { env })),
    node.run(['config', 'set', '--json', 'openid.client_secret', 'plantedOpenId']),
    node.run(['config', 'set', 'api.shared_key', '5ec2e7aaaa']),
  ])
  const pages = ['/health', '/metrics'].map(async (path) => (await fetch(node.api + path)).text())
  const texts = [
    ...results.map(({ stdout, stderr }) => stdout + stderr),
    ...(await Promise.all(pages)),
    node.log,
  ]
  expect(results[0]!.stdout).toContain('(hidden)')
  for (const secret of [token.slice(-43), ...Object.values(PLANTED).map(([, part]) => part)]) {
    for (const text of texts) expect(text).not.toContain(secret)
  }
  const asked = await node.ok(['config', 'get', 'openid.client_secret'], { env })
  expect(asked.stdout).toBe('plantedOpenId\n')
})
