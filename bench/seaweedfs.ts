/** SeaweedFS, a known S3 server. It runs on loopback with its defaults: one copy, and no fsync. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { S3Access } from '../test/support/s3-client.js'
import { tempPath } from './harness.js'
import { LightClient } from './s3-client.js'

/** Undefined if the command `weed` isn't installed. */
export const seaweedVersion = /\d+\.\d+/.exec(
  spawnSync('weed', ['version'], { encoding: 'utf8' }).stdout ?? '',
)?.[0]

const START_MS = 90_000
const SERVICES = ['master', 'volume', 'filer', 's3']

export interface S3Server {
  access: S3Access
  pids: number[]
  destroy(): Promise<void>
}

/** Resolves when the bucket `bench` takes objects. */
export async function startSeaweed(): Promise<S3Server> {
  const folder = tempPath('seaweedfs')
  fs.mkdirSync(folder)
  const [id, secret] = ['bench', 'secret-of-the-bench']
  const credentials = [{ accessKey: id, secretKey: secret }]
  const config = path.join(folder, 's3.json')
  const identities = [{ name: id, credentials, actions: ['Admin'] }]
  fs.writeFileSync(config, JSON.stringify({ identities }))
  const ports = await freePorts(2 * SERVICES.length)
  const flags = [
    ...['-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false', '-master.peers=none'],
    ...[`-dir=${folder}`, '-volume.max=100', '-master.volumeSizeLimitMB=1024'],
    ...['-s3', `-s3.config=${config}`, '-s3.port.iceberg=0'],
    ...SERVICES.flatMap((name, i) => [
      `-${name}.port=${ports[2 * i]}`,
      `-${name}.port.grpc=${ports[2 * i + 1]}`,
    ]),
  ]
  const server = spawn('weed', ['server', ...flags], { cwd: folder, stdio: 'ignore' })
  process.on('exit', () => server.kill('SIGKILL'))
  const access = { endpoint: `http://127.0.0.1:${ports.at(-2)}`, id, secret }
  for (const endMs = Date.now() + START_MS; !(await takesObjects(access)); await sleep(200)) {
    if (server.exitCode !== null || Date.now() > endMs) throw new Error("SeaweedFS didn't start")
  }
  const destroy = async () => {
    const ended = once(server, 'exit')
    server.kill('SIGKILL')
    await ended
    fs.rmSync(folder, { recursive: true, force: true })
  }
  return { access, pids: [server.pid!], destroy }
}

/** SeaweedFS creates volumes for the first objects of a bucket that have some size. Meanwhile, others may fail. */
async function takesObjects(access: S3Access): Promise<boolean> {
  const s3 = new LightClient(access)
  await s3.send('PUT', '/bench').catch(() => {})
  const body = Buffer.alloc(64 * 1024, 'ready')
  const puts = Array.from({ length: 64 }, (_, n) => s3.send('PUT', `/bench/ready/${n}`, { body }))
  return (await Promise.allSettled(puts)).every(({ status }) => status === 'fulfilled')
}

async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => net.createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => (server.address() as net.AddressInfo).port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}
