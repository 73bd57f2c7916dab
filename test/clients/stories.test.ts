// @module-tag full
/**
 * One client of each family of S3 SDKs, in its newest release and with its defaults, tells a story
 * from `stories/`. A story gets the name of a bucket, prints the version of its client, and fails
 * if an answer is wrong.
 *
 * With UPDATE_GOLDEN=1, the requests are recorded for `test/gateway/s3/recordings.test.ts`.
 */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { ROOT, spawnNode } from '../support/processes.js'
import { clientsAreOff, hasProgram } from '../support/programs.js'
import { type Heading, RECORDINGS, STORY_KEY, startRecorder } from '../support/recordings.js'
import { S3Client } from '../support/s3-client.js'
import { CACHE, tempDir } from '../support/temp.js'

const run = promisify(execFile)
const SCHEMES = ['http', 'https'] as const
/** Go compiles its SDK, and Maven fetches itself first. */
const INSTALL_MS = 900_000

interface Client {
  /** Its name for `.ci/install`. */
  package: string
  /** The programs that must be there before. */
  needs: string[]
  /** @param installed the folder of the package @param ca the file with the certificate to trust */
  command(installed: string, ca: string): string[] | Promise<string[]>
  /**
   * Clients encode bodies differently with TLS. This is the scheme with the more demanding
   * encoding.
   */
  recorded: (typeof SCHEMES)[number]
  cannotCreateBuckets?: true
}

const story = (name: string) => join(import.meta.dirname, 'stories', name)
const python = (name: string) => ({
  package: 's3-python',
  needs: ['python3'],
  command: (installed: string) => [join(installed, 'bin/python'), story(name)],
})

const CLIENTS: Record<string, Client> = {
  cpp: { ...python('pyarrow_story.py'), recorded: 'https' },
  python: { ...python('boto3_story.py'), recorded: 'https' },
  rust: { ...python('obstore_story.py'), recorded: 'http', cannotCreateBuckets: true },
  javascript: {
    package: 's3-javascript',
    needs: ['npm'],
    command: (installed) => [process.execPath, join(installed, 'story.mjs')],
    recorded: 'http',
  },
  golang: {
    package: 's3-go',
    needs: ['go'],
    command: (installed) => [join(installed, 'story')],
    recorded: 'https',
  },
  java: {
    package: 's3-java',
    needs: ['mvn', 'javac'],
    command: async (installed, ca) => {
      const store = join(tempDir(), 'trusted')
      const keystore = ['-keystore', store, '-storepass', 'public']
      await run('keytool', ['-importcert', '-noprompt', '-file', ca, ...keystore])
      const trust = [`trustStore=${store}`, 'trustStorePassword=public']
      const flags = trust.map((each) => `-Djavax.net.ssl.${each}`)
      return ['java', ...flags, '-cp', join(installed, 'lib/*'), story('Story.java')]
    },
    recorded: 'http',
  },
  minio: {
    package: 's3-mc',
    needs: ['micromamba', 'curl'],
    command: () => ['bash', story('mc.sh')],
    recorded: 'http',
  },
}

let port: string
let ca: string
beforeAll(async () => {
  // On this address, the node also answers by TLS.
  const env = {
    DPS_S3_LISTEN: '0.0.0.0:0',
    DPS_S3_ACCESS_KEY: STORY_KEY.id,
    DPS_S3_SECRET_KEY: STORY_KEY.secret,
  }
  const node = await spawnNode({ env })
  const { endpoint } = JSON.parse((await node.ok(['s3', 'key', 'create', '--json'])).stdout)
  port = new URL(endpoint).port
  ca = join(tempDir(), 'ca.crt')
  writeFileSync(ca, await (await fetch(`${node.api}/ca.crt`)).text())
})

/** Nothing of this machine's configuration, so that a client has its defaults. */
function environmentFor(installed: string, target: { endpoint: string; ca: string }) {
  const trust = ['AWS_CA_BUNDLE', 'CURL_CA_BUNDLE', 'SSL_CERT_FILE', 'NODE_EXTRA_CA_CERTS']
  return {
    ...Object.fromEntries(trust.map((name) => [name, target.ca])),
    PATH: [join(installed, 'bin'), process.env.PATH].join(delimiter),
    HOME: tempDir(),
    LANG: 'C.UTF-8',
    AWS_ENDPOINT_URL: target.endpoint,
    AWS_ACCESS_KEY_ID: STORY_KEY.id,
    AWS_SECRET_ACCESS_KEY: STORY_KEY.secret,
    AWS_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
    // Without it, object_store refuses addresses without TLS.
    AWS_ALLOW_HTTP: 'true',
  }
}

const updated = new Set<string>()

describe.each(Object.entries(CLIENTS))('%s', (name, client) => {
  const missing = client.needs.filter((program) => !hasProgram(program))
  const installed = join(CACHE, `dps-node-${client.package}`)

  beforeAll(async () => {
    if (clientsAreOff || missing.length > 0 || updated.has(client.package)) return
    await run(join(ROOT, '.ci/install'), [client.package])
    updated.add(client.package)
  }, INSTALL_MS)

  test.for(SCHEMES)('writes, reads, lists and deletes over %s', async (scheme, { skip }) => {
    skip(clientsAreOff, 'DPS_TEST_CLIENTS is off')
    skip(missing.length > 0, `needs ${missing.join(' and ')}`)
    const bucket = `${name}-${scheme}`
    const recorder =
      process.env.UPDATE_GOLDEN === '1' && scheme === client.recorded
        ? await startRecorder(`http://127.0.0.1:${port}`, scheme)
        : undefined
    const target = recorder ?? { endpoint: `${scheme}://127.0.0.1:${port}`, ca }
    if (client.cannotCreateBuckets) {
      const endpoint = recorder?.endpoint ?? `http://127.0.0.1:${port}`
      const created = await new S3Client({ endpoint, ...STORY_KEY }).send('PUT', `/${bucket}`)
      expect(created.status).toBe(200)
    }
    const [program, ...args] = await client.command(installed, target.ca)
    const env = environmentFor(installed, target)
    const { stdout } = await run(program!, [...args, bucket], { env, cwd: env.HOME })
    const version = stdout.split('\n')[0]!
    process.stdout.write(`${version}, over ${scheme}: ok\n`)
    if (recorder === undefined) return
    const heading: Heading = { client: version, recorded: new Date().toISOString() }
    const lines = [heading, ...recorder.exchanges].map((line) => `${JSON.stringify(line)}\n`)
    writeFileSync(join(RECORDINGS, `${name}.jsonl`), lines.join(''))
  })
})
