/** Pebble, the test certificate authority of Let's Encrypt, on loopback. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { cleanUp, eventually, tempDir } from './temp.js'
import { freePort } from './test-cluster.js'

export const hasPebble = spawnSync('pebble', ['-h']).error === undefined

/**
 * Starts Pebble until the test ends. It resolves every name to 127.0.0.1.
 *
 * @param tlsPort the port that stands in for 443 in its challenges
 * @param lifetimeS the lifetime of its certificates in seconds
 */
export async function startPebble(tlsPort: number, lifetimeS = 90 * 86_400) {
  const folder = tempDir('dps-pebble-')
  const [certificate, privateKey, rootFile, config] = [
    'cert.pem',
    'key.pem',
    'root.pem',
    'config.json',
  ].map((name) => join(folder, name)) as [string, string, string, string]
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble'
  const files = [
    '-addext',
    'subjectAltName=IP:127.0.0.1',
    '-keyout',
    privateKey,
    '-out',
    certificate,
  ]
  execFileSync('openssl', [...request.split(' '), ...files], { stdio: 'ignore' })
  const address = async () => `127.0.0.1:${await freePort()}`
  const [listenAddress, managementListenAddress, dns] = [
    await address(),
    await address(),
    await address(),
  ]
  const settings = { listenAddress, managementListenAddress, certificate, privateKey, tlsPort }
  const pebble = { ...settings, httpPort: 1, certificateValidityPeriod: lifetimeS }
  writeFileSync(config, JSON.stringify({ pebble }))

  const off = ['-http01', '', '-https01', '', '-tlsalpn01', '', '-defaultIPv6', '']
  const names = spawn('pebble-challtestsrv', [
    '-dns01',
    dns,
    '-management',
    await address(),
    ...off,
  ])
  // Without reuse, each order has to answer a challenge.
  const env = {
    ...process.env,
    PEBBLE_VA_NOSLEEP: '1',
    PEBBLE_AUTHZREUSE: '0',
    PEBBLE_WFE_NONCEREJECT: '0',
  }
  const server = spawn('pebble', ['-config', config, '-dnsserver', dns], { env })
  const exited = Promise.all([once(names, 'close'), once(server, 'close')])
  const stop = async () => {
    for (const child of [names, server]) child.kill('SIGKILL')
    await exited
  }
  cleanUp(stop)
  let log = ''
  server.stdout.on('data', (bytes) => (log += bytes))
  for (const stream of [server.stderr, names.stdout, names.stderr]) stream.resume()

  const ca = readFileSync(certificate)
  const root = await eventually('Pebble is ready', async () => {
    const [response] = await once(
      get(`https://${managementListenAddress}/roots/0`, { ca }),
      'response',
    )
    return text(response)
  })
  writeFileSync(rootFile, root)
  return {
    url: `https://${listenAddress}/dir`,
    /** The environment of a node that trusts Pebble's API. */
    env: { NODE_EXTRA_CA_CERTS: certificate },
    /** The root of the certificates that it issues, in PEM. */
    root,
    rootFile,
    /** Counts the orders so far. */
    orders: () => log.split('Added order').length - 1,
    stop,
  }
}
