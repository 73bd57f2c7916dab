/** S3 servers of other projects, on loopback. They end with the test or file that starts them. */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { type S3Access, S3Client } from './s3-client.js'
import { CACHE, cleanUp, eventually, tempDir } from './temp.js'
import { freePort } from './test-cluster.js'

/** Garage accepts only keys of this form. */
const KEY = { id: `GK${'1'.padStart(24, '0')}`, secret: '2'.padStart(64, '0') }
const LOG_CHARS_MAX = 4_000

export interface S3Server extends S3Access {
  /** Undefined if the server doesn't enforce a quota at once. */
  setQuota?(bucket: string, sizeBytes: number): Promise<void>
  /** Kills a node that gets no requests itself. Undefined if the server has only one. */
  stopOneNode?(): Promise<void>
}

/** Prefers the program that `.ci/install s3-servers` has installed. */
function pathOf(command: string): string {
  const installed = join(CACHE, 'dps-node-s3-servers/bin', command)
  return existsSync(installed) ? installed : command
}

/** Prints a message if the server is missing. */
export function hasServer(command: string): boolean {
  const isThere = spawnSync(pathOf(command), ['--help']).error === undefined
  if (!isThere)
    process.stderr.write(`SKIPPED  trials with an S3 server: there is no command \`${command}\`\n`)
  return isThere
}

/** @param prefix the words that run it on another host, which has the address `host` */
export async function startMinio({
  host = '127.0.0.1',
  prefix = [] as string[],
} = {}): Promise<S3Server> {
  const home = tempDir('dps-minio-')
  const port = await freePort()
  const flags = ['--quiet', '--certs-dir', 'certs', '--address', `${host}:${port}`]
  const { log } = spawnServer(
    home,
    'minio',
    ['server', ...flags, join(home, 'data')],
    {
      // Otherwise it refuses a drive on the disk of the system.
      MINIO_CI_CD: '1',
      MINIO_UPDATE: 'off',
      MINIO_BROWSER: 'off',
      MINIO_ROOT_USER: KEY.id,
      MINIO_ROOT_PASSWORD: KEY.secret,
    },
    prefix,
  )
  const access = await serving(port, log, { host })
  return {
    ...access,
    async setQuota(bucket, size) {
      const target = `/minio/admin/v3/set-bucket-quota?bucket=${bucket}`
      const body = JSON.stringify({ size, quota: size, quotatype: 'hard' })
      const { status, text } = await new S3Client(access).send('PUT', target, { body })
      if (status !== 200) throw new Error(`MinIO refuses the quota: ${text}`)
    },
  }
}

/**
 * Each node has a copy of everything, and the first one gets the requests. Its region is `garage`,
 * as in its manual. So a client has to find that out.
 */
export async function startGarage(nodeCount = 1): Promise<S3Server> {
  const nodes: Awaited<ReturnType<typeof spawnGarage>>[] = []
  while (nodes.length < nodeCount) nodes.push(await spawnGarage(nodeCount))
  const { run, port, log } = nodes[0]!
  for (const [at, node] of nodes.entries()) {
    await node.run('status')
    const id = (await node.run('node id -q')).stdout.trim()
    if (at > 0) await run(`node connect ${id}`)
    await run(`layout assign -z zone${at} -c 50G ${id.slice(0, 16)}`)
  }
  await run('layout apply --version 1')
  await run(`key import --yes -n test ${KEY.id} ${KEY.secret}`)
  await run('key allow --create-bucket test')
  return {
    ...(await serving(port, log, { region: 'garage' })),
    ...(nodeCount > 1 && { stopOneNode: nodes.at(-1)!.stop }),
    async setQuota(bucket, sizeBytes) {
      // A bucket that was created through S3 has its name only for that key, so the command needs
      // its id.
      const rows = (await run('bucket list')).stdout.split('\n')
      const [bucketId] = rows
        .find((row) => row.includes(`:${bucket}`))!
        .trim()
        .split(/\s/)
      await run(`bucket set-quotas ${bucketId} --max-size ${sizeBytes}`)
    },
  }
}

async function spawnGarage(replicationFactor: number) {
  const home = tempDir('dps-garage-')
  const [port, rpcPort] = [await freePort(), await freePort()]
  const config = join(home, 'garage.toml')
  writeFileSync(
    config,
    `metadata_dir = "${home}/meta"
     data_dir = "${home}/data"
     replication_factor = ${replicationFactor}
     rpc_secret = "${KEY.secret}"
     rpc_bind_addr = "127.0.0.1:${rpcPort}"
     rpc_public_addr = "127.0.0.1:${rpcPort}"
     [s3_api]
     s3_region = "garage"
     api_bind_addr = "127.0.0.1:${port}"`,
  )
  const run = (words: string) =>
    eventually(`garage ${words}`, () =>
      promisify(execFile)(pathOf('garage'), ['-c', config, ...words.split(' ')]),
    )
  return {
    ...spawnServer(home, 'garage', ['-c', config, 'server'], { RUST_LOG: 'warn' }),
    port,
    run,
  }
}

export async function startSeaweedfs(): Promise<S3Server> {
  const home = tempDir('dps-weed-')
  const port = await freePort()
  const credentials = [{ accessKey: KEY.id, secretKey: KEY.secret }]
  const identities = [{ name: 'test', credentials, actions: ['Admin'] }]
  writeFileSync(join(home, 's3.json'), JSON.stringify({ identities }))
  const flags = [
    ...[
      `-dir=${home}`,
      '-ip=127.0.0.1',
      '-ip.bind=127.0.0.1',
      '-master.peers=none',
      '-master.telemetry=false',
    ],
    // Each bucket takes several volumes.
    ...['-master.volumeSizeLimitMB=128', '-volume.max=100', '-volume.minFreeSpace=1MiB'],
    ...[
      '-s3',
      '-s3.config=s3.json',
      `-s3.port=${port}`,
      `-s3.port.grpc=${await freePort()}`,
      '-s3.port.iceberg=0',
    ],
    ...['-s3.localSocket=s3.sock', '-filer.localSocket=filer.sock'],
  ]
  for (const role of ['master', 'volume', 'filer'])
    flags.push(`-${role}.port=${await freePort()}`, `-${role}.port.grpc=${await freePort()}`)
  return serving(port, spawnServer(home, 'weed', ['-logtostderr', 'server', ...flags]).log)
}

/** `log` gives the end of the server's log. */
function spawnServer(
  home: string,
  command: string,
  args: string[],
  env = {},
  prefix: string[] = [],
) {
  const [program, ...words] = [...prefix, pathOf(command), ...args]
  const child = spawn(program!, words, {
    cwd: home,
    env: { PATH: process.env.PATH, HOME: home, TMPDIR: home, ...env },
  })
  let log = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (bytes) => {
      log = (log + bytes).slice(-LOG_CHARS_MAX)
    })
  }
  const stop = async () => {
    if (child.kill('SIGKILL')) await once(child, 'exit')
  }
  cleanUp(stop)
  return { log: () => log, stop }
}

/** Resolves when the server stores an object. */
async function serving(
  port: number,
  log: () => string,
  { region = 'us-east-1', host = '127.0.0.1' } = {},
): Promise<S3Access> {
  const access = { endpoint: `http://${host}:${port}`, ...KEY }
  const s3 = new S3Client(access)
  await eventually('the S3 server stores an object', async () => {
    await s3.send('PUT', '/ready', { region })
    return (
      (await s3.send('PUT', '/ready/object', { region, body: Buffer.alloc(65_536) })).status === 200
    )
  }).catch((cause) => {
    throw new Error(`the S3 server has not started:\n${log()}`, { cause })
  })
  return access
}
