// @module-tag full
/**
 * The files in `deploy/` are correct as far as this machine can tell: the tools that read them
 * check them where they are installed, and the settings in them exist.
 * `integration/containers.test.ts` runs nodes with these settings.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { expect, type TestContext, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { envNameOf, loadSettings, settingsTable } from '../../src/config/index.js'
import { ROOT } from '../support/processes.js'
import { CACHE, tempDir } from '../support/temp.js'

const DEPLOY = join(ROOT, 'deploy')
const files = readdirSync(DEPLOY, { recursive: true, encoding: 'utf8' })
const read = (name: string) => readFileSync(join(DEPLOY, name), 'utf8')

/** Where `.ci/install` puts the tools. */
const INSTALLED = ['dps-node-compose/bin', 'dps-node-promtool/usr/bin'].map((at) => join(CACHE, at))
const TOOL_ENV = { ...process.env, PATH: [process.env.PATH, ...INSTALLED].join(delimiter) }

/**
 * Runs a tool in `deploy/`, and expects that it succeeds. Skips the test if the tool isn't
 * installed.
 */
function check({ skip }: TestContext, command: string, ...args: string[]): void {
  const options = { cwd: DEPLOY, env: TOOL_ENV, encoding: 'utf8' } as const
  const { status, stdout, stderr, error } = spawnSync(command, args, options)
  if (error !== undefined) {
    process.stderr.write(`SKIPPED  a check of deploy/: there is no command ${command}\n`)
    skip(`there is no command ${command}`)
  }
  expect(status, stdout + stderr).toBe(0)
}

test.for([
  // Without the option, it only warns of unknown keys.
  'systemd-analyze verify --recursive-errors=no systemd/dps-node.service',
  'docker-compose -f compose.yaml config --quiet',
  'kubeconform -strict -summary kubernetes.yaml',
  'ansible-playbook --syntax-check -i ansible/inventory.ini ansible/playbook.yaml',
  'promtool test rules ../test/fixtures/alerts-test.yaml',
])('deploy: %s', { timeout: 120_000 }, (line, context) => {
  check(context, ...(line.split(' ') as [string, ...string[]]))
})

test("deploy: Prometheus accepts the dashboard's queries", (context) => {
  const { panels } = JSON.parse(read('monitoring/dashboard.json'))
  const rules = (panels as { targets?: { expr: string }[] }[])
    .flatMap(({ targets = [] }) => targets)
    .map(({ expr }, at) => ({
      record: `query${at}`,
      expr: expr.replaceAll('$__rate_interval', '5m'),
    }))
  expect(rules.length).toBeGreaterThan(5)
  const file = join(tempDir(), 'rules.json')
  writeFileSync(file, JSON.stringify({ groups: [{ name: 'dashboard', rules }] }))
  check(context, 'promtool', 'check', 'rules', file)
})

test('deploy: the YAML files have no errors or duplicate keys', () => {
  const found = files.filter((name) => name.endsWith('.yaml'))
  expect(found.length).toBeGreaterThanOrEqual(3)
  for (const name of found) {
    for (const document of parseAllDocuments(read(name), { merge: true })) {
      expect([...document.errors, ...document.warnings], name).toEqual([])
    }
  }
})

test('deploy: the settings exist, and a node accepts their values', async () => {
  const known = ['DPS_PATH', ...settingsTable().map(({ key }) => envNameOf(key))]
  const env: Record<string, string> = {}
  for (const name of files.filter((name) => !name.endsWith('.json') && name.includes('.'))) {
    for (const [variable] of read(name).matchAll(/\bDPS_\w+/g)) {
      expect(known, name).toContain(variable)
    }
  }
  const image = read('Dockerfile')
  for (const [, variable, value] of image.matchAll(/\b(DPS_[A-Z_]+)=(\S+)/g)) {
    expect(known).toContain(variable)
    env[variable!] = value!
  }
  expect(Object.keys(env)).toContain('DPS_API_LISTEN')
  const compose = parseAllDocuments(read('compose.yaml'), { merge: true })[0]!.toJS()
  for (const { environment } of Object.values<{ environment: object }>(compose.services)) {
    const unset = JSON.parse(JSON.stringify(environment).replace(/\$\{\w+:-\}/g, ''))
    const all = { ...env, ...unset, DPS_PATH: tempDir() }
    const settings = await loadSettings({ env: all })
    expect(settings.network.announce[0]).toBe(`/dns4/${settings.node.name}/tcp/4101`)
  }
})
