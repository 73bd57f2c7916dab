// @module-tag full
/** TLS with a shared key instead of a certificate. OpenSSL checks it too. */
import { execFile, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { connect } from 'node:tls'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { trustedWithKey } from '../../src/client/index.js'
import { runCli, spawnNode } from '../support/processes.js'
import { freePort } from '../support/test-cluster.js'

const KEY = randomBytes(32).toString('hex')

test('only a program with the shared key and a token can use the node', async ({ skip }) => {
  const port = await freePort()
  const node = await spawnNode({
    env: { DPS_API_SHARED_KEY_LISTEN: `127.0.0.1:${port}`, DPS_API_SHARED_KEY: KEY },
  })
  const { token } = JSON.parse((await node.ok(['token', 'create', '--json'])).stdout)
  const run = (sharedKey: string) =>
    runCli(['mkdir', '/made'], {
      env: { DPS_NODE: `https://127.0.0.1:${port}`, DPS_TOKEN: token, DPS_SHARED_KEY: sharedKey },
    })
  expect(await run(randomBytes(32).toString('hex'))).toMatchObject({ code: 1 })
  expect(await run(KEY)).toMatchObject({ code: 0 })
  expect((await node.ok(['ls', '/'])).stdout).toBe('made/\n')

  // Without the key, not even the handshake works.
  const refused = new Promise((resolve) => {
    connect({ host: '127.0.0.1', port, rejectUnauthorized: false })
      .on('error', resolve)
      .on('secureConnect', () => resolve('connected'))
  })
  expect(await refused).toBeInstanceOf(Error)
  const known = connect({ host: '127.0.0.1', port, ...trustedWithKey(KEY) })
  await new Promise((resolve) => known.once('secureConnect', resolve))
  expect(known.getProtocol()).toBe('TLSv1.3')
  known.destroy()

  if (spawnSync('openssl', ['version']).error !== undefined) skip('its end needs openssl')
  const request = `GET /ready HTTP/1.1\\r\\nhost: localhost\\r\\nconnection: close\\r\\n\\r\\n`
  const command = `printf '${request}' | openssl s_client -quiet -connect 127.0.0.1:${port} -tls1_3 -psk ${KEY} -psk_identity x`
  const { stdout } = await promisify(execFile)('sh', ['-c', command])
  expect(stdout).toContain('200 OK')
})
