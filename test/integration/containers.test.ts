// @module-tag full
/**
 * The services of `deploy/compose.yaml` and the pods of `deploy/kubernetes.yaml` form a cluster, as
 * their README says.
 */
import { execFile } from 'node:child_process'
import { chmodSync, chownSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { type Container, Containers, IMAGE } from '../support/containers.js'
import { canMakeHosts } from '../support/hosts.js'
import { ROOT } from '../support/processes.js'
import { hasProgram, pythonWithBoto } from '../support/programs.js'
import { tempDir } from '../support/temp.js'

const canRun = canMakeHosts()
if (!canRun)
  process.stderr.write('SKIPPED  nodes as in containers: they need root and `ip netns`\n')

const documentsOf = (name: string) =>
  parseAllDocuments(readFileSync(join(ROOT, 'deploy', name), 'utf8'), { merge: true }).map(
    (document) => document.toJS(),
  )

const S3 = { S3_ACCESS_KEY: 'admin', S3_SECRET_KEY: 'a-long/secret+key', S3_BUCKETS: 'uploads' }

/** Fills in variables, as Compose does. */
function interpolated(environment: object, variables: Record<string, string>) {
  const text = JSON.stringify(environment)
  return JSON.parse(text.replace(/\$\{(\w+)(:-)?\}/g, (_, name) => variables[name] ?? ''))
}

const put = (container: Container, text: string) =>
  container.exec('sh', '-c', `printf ${text} | dps-node put - /file`)

test.skipIf(!canRun)('containers: the services of the Compose file form a cluster', async () => {
  const [{ services }] = documentsOf('compose.yaml')
  const containers = new Containers(3)
  const up = async (name: string, host: number, token = '') => {
    const volume = tempDir()
    chownSync(volume, IMAGE.uid, IMAGE.uid)
    const env = interpolated(services[name].environment, { ...S3, JOIN_TOKEN: token })
    const container = containers.start({ dnsName: name, host, volume, env })
    await container.until('its health check', () => container.exec(...IMAGE.healthCheck))
    return container
  }
  const first = await up('node1', 0)
  const token = (await first.exec('dps-node', 'cluster', 'invite', '--uses', '2')).trim()
  const [second, third] = await Promise.all([up('node2', 1, token), up('node3', 2, token)])
  await put(second, 'hello')
  expect(await third.exec('dps-node', 'cat', '/file')).toBe('hello')
  const signed = ['--aws-sigv4', 'aws:amz:us-east-1:s3', '-u', `admin:${S3.S3_SECRET_KEY}`]
  const curl = (...args: string[]) =>
    third.exec('curl', '-s', ...signed, '-H', 'x-amz-content-sha256: UNSIGNED-PAYLOAD', ...args)
  await curl('-X', 'PUT', '-d', 'an object', 'http://node1:9000/uploads/a')
  expect(await curl('http://node2:9000/uploads/a')).toBe('an object')
  // The port of the API still needs TLS.
  expect(await curl('http://node1:4180/uploads/a')).toContain('api.plain_http_from')
  expect(await first.stop()).toBe(0)
})

const BOTO = `
import boto3
s3 = boto3.client('s3', endpoint_url='http://minio:9000')
s3.put_object(Bucket='uploads', Key='a', Body=b'an object')
print(s3.get_object(Bucket='uploads', Key='a')['Body'].read().decode())
`

test.skipIf(!canRun || pythonWithBoto === undefined || !hasProgram('restic'))(
  'containers: the service in "Move from MinIO" serves boto3 and restic without extra setup',
  async () => {
    const [, diff = ''] = /```diff\n(.*?)```/s.exec(
      readFileSync(join(ROOT, 'docs/how-to/s3.md'), 'utf8'),
    )!
    const { services } = parse(diff.replace(/^-.*\n/gm, '').replace(/^./gm, ''))
    const containers = new Containers(2)
    const volume = tempDir()
    chownSync(volume, IMAGE.uid, IMAGE.uid)
    const env = interpolated(services.minio.environment, S3)
    const node = containers.start({ dnsName: 'minio', host: 0, volume, env })
    await node.until('its health check', () => node.exec(...IMAGE.healthCheck))
    const client = {
      AWS_ACCESS_KEY_ID: 'admin',
      AWS_SECRET_ACCESS_KEY: S3.S3_SECRET_KEY,
      RESTIC_REPOSITORY: 's3:http://minio:9000/backups',
      RESTIC_PASSWORD: 'secret',
    }
    const run = (...command: string[]) => containers.run(1, client, command)
    expect(await run(pythonWithBoto!, '-c', BOTO)).toBe('an object\n')
    await run('restic', 'init')
    await run('restic', '--no-cache', 'backup', '/etc/hosts')
    expect(await run('restic', '--no-cache', 'dump', 'latest', '/etc/hosts')).toContain('minio')
    expect(node.log()).not.toContain(S3.S3_SECRET_KEY)
  },
)

interface Variable {
  name: string
  value?: string
  valueFrom?: { fieldRef?: object; secretKeyRef?: { name: string; key: string } }
}

/** The environment that Kubernetes gives to a pod. */
function environmentOf(variables: Variable[], pod: string, secrets: Record<string, string>) {
  const env: Record<string, string> = {}
  for (const { name, value, valueFrom: { fieldRef, secretKeyRef: secret } = {} } of variables) {
    const found = fieldRef ? pod : secret ? secrets[`${secret.name}/${secret.key}`] : value
    if (found !== undefined) env[name] = found.replace(/\$\((\w+)\)/g, (_, other) => env[other]!)
  }
  return env
}

/** A new disk, as Kubernetes mounts it: it belongs to root and the group of the pod. */
function newVolume(fsGroup: number): string {
  const volume = tempDir()
  mkdirSync(join(volume, 'lost+found'))
  chownSync(volume, 0, fsGroup)
  chmodSync(volume, 0o2775)
  return volume
}

test.skipIf(!canRun)(
  'containers: pods join using the Secret, and reconnect from new addresses',
  async () => {
    const { metadata, spec } = documentsOf('kubernetes.yaml').find(
      ({ kind }) => kind === 'StatefulSet',
    )
    const { containers: specs, securityContext } = spec.template.spec
    const [{ env: variables, ports, readinessProbe, livenessProbe }] = specs
    expect(livenessProbe.httpGet).toEqual({ ...readinessProbe.httpGet, path: '/live' })
    expect(securityContext.runAsUser).toBe(IMAGE.uid)
    const probe = readinessProbe.httpGet
    const port = ports.find(({ name }: Variable) => name === probe.port).containerPort
    const containers = new Containers(4)
    const volumes = [0, 1, 2].map(() => newVolume(securityContext.fsGroup))
    const secrets: Record<string, string> = {}
    const up = async (index: number, host: number) => {
      const name = `${metadata.name}-${index}`
      const env = environmentOf(variables, name, secrets)
      const dnsName = `${name}.${spec.serviceName}`
      const pod = containers.start({ dnsName, host, volume: volumes[index]!, env })
      const url = `${probe.scheme ?? 'http'}://${containers.hosts.control(host)}:${port}${probe.path}`
      const curl = ['--insecure', '--fail', '--noproxy', '*', url]
      await pod.until('its readiness probe', () => promisify(execFile)('curl', curl))
      return pod
    }

    const first = await up(0, 0)
    secrets['dps-node-join/token'] = await first.exec(
      'dps-node',
      'cluster',
      'invite',
      '--uses',
      '20',
    )
    const pods = [first, await up(1, 1), await up(2, 2)]
    await put(first, 'before')
    await Promise.all(pods.map((pod) => pod.stop()))

    // Kubernetes starts a pod when the one before it is ready. So the first one must be ready
    // without a majority, and now it has the token of its own cluster.
    const again = [await up(0, 3), await up(1, 0), await up(2, 1)] as const
    await again[2].until('the file', () => again[2].exec('dps-node', 'cat', '/file'))
    expect(await again[1].exec('dps-node', 'cat', '/file')).toBe('before')
    await put(again[0], 'after')
    expect(await again[2].exec('dps-node', 'cat', '/file')).toBe('after')
  },
)
