import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  createLog,
  describeError,
  isRequestId,
  type LogInit,
  Metrics,
  newRequestId,
  silentLog,
} from '../../src/observability/index.js'

async function logTo(init: LogInit = {}) {
  const lines: string[] = []
  const log = await createLog({ ...init, destination: { write: (line) => lines.push(line) } })
  return { log, lines, parsed: () => lines.map((line) => JSON.parse(line)) }
}

test('log: a line has the documented fields and no process fields', async () => {
  const { log, parsed } = await logTo({ bindings: { node_id: '12D3', instance_id: 'i1' } })
  const scope = log.child({ component: 'exchange', service_id: 'exchange' })
  scope.warn({ peer: '12D4', request_id: 'r1', trace_id: 't1' }, 'bad bytes')
  const [line] = parsed()
  expect(line).toEqual({
    level: 'warn',
    time: expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/),
    node_id: '12D3',
    instance_id: 'i1',
    component: 'exchange',
    service_id: 'exchange',
    peer: '12D4',
    request_id: 'r1',
    trace_id: 't1',
    message: 'bad bytes',
  })
})

test('log: lines below the level are not written', async () => {
  const { log, lines } = await logTo({ level: 'warn' })
  log.info('quiet')
  log.child({ component: 'x' }).debug('quiet')
  expect(log.isLevelEnabled('info')).toBe(false)
  log.error('loud')
  expect(lines).toHaveLength(1)
})

test('log: only unexpected errors are logged with their stack', async () => {
  const { log, parsed } = await logTo()
  const cause = new DpsError('UNAVAILABLE', 'inner', { cause: new RangeError('innermost') })
  log.warn({ err: new DpsError('NOT_FOUND', 'outer', { cause }) }, 'expected')
  log.error({ err: new RangeError('bug') }, 'unexpected')
  const [expected, unexpected] = parsed()
  expect(expected.err).toEqual({
    code: 'NOT_FOUND',
    message: 'outer',
    cause: 'inner: innermost',
  })
  expect(unexpected.err.code).toBe('INTERNAL')
  expect(unexpected.err.stack).toContain('observability.test')
})

test('log: a cyclic cause chain terminates', () => {
  const error = new RangeError('loop')
  error.cause = error
  expect(describeError(new DpsError('INTERNAL', 'x', { cause: error })).cause).toBe(
    'loop: loop: loop: loop: loop',
  )
})

test('log: the pretty format is human-readable', async () => {
  const { log, lines } = await logTo({ format: 'pretty', bindings: { node_id: '12D3' } })
  log.child({ component: 'raft', service_id: 'raft' }).info({ term: 7 }, 'elected')
  const text = lines.join('')
  expect(text).toMatch(/^\[[^\]]+\] INFO: raft: elected \{"term":7\}\n$/)
  expect(text).not.toContain('12D3')
  expect(() => JSON.parse(text)).toThrow()
})

test('log: the silent log writes nothing', () => {
  silentLog.child({ component: 'x' }).error({ err: 1 }, 'nothing')
  expect(silentLog.isLevelEnabled('fatal')).toBe(false)
})

test('metrics: two nodes in one process are kept separate', async () => {
  const [a, b] = [new Metrics(), new Metrics()]
  a.counter({ name: 'dps_test_total', help: 'x' }).inc(3)
  b.counter({ name: 'dps_test_total', help: 'x' }).inc(5)
  expect(await a.text()).toContain('dps_test_total 3')
  expect(await b.text()).toContain('dps_test_total 5')
})

test('metrics: requesting a name twice returns the same metric', async () => {
  const metrics = new Metrics()
  const ask = () =>
    metrics.histogram({ name: 'dps_test_seconds', help: 'x', labelNames: ['protocol'] })
  ask().labels('a').observe(0.2)
  ask().labels('b').observe(0.2)
  const text = await metrics.text()
  expect(text).toContain('dps_test_seconds_count{protocol="a"} 1')
  expect(text).toContain('dps_test_seconds_count{protocol="b"} 1')
  expect(() => metrics.counter({ name: 'dps_test_seconds', help: 'x' })).toThrow(/not a counter/)
})

test('metrics: a histogram counts the values up to each bound', async () => {
  const metrics = new Metrics()
  const shape = { name: 'dps_test_seconds', help: 'x', buckets: [0.5, 1, 10] }
  const series = metrics.histogram(shape).labels()
  expect(await metrics.text()).toContain('dps_test_seconds_count 0')
  for (const value of [0.25, 0.5, 0.75, 10.5]) series.observe(value)
  expect(await metrics.text()).toBe(
    [
      '# HELP dps_test_seconds x',
      '# TYPE dps_test_seconds histogram',
      'dps_test_seconds_bucket{le="0.5"} 2',
      'dps_test_seconds_bucket{le="1"} 3',
      'dps_test_seconds_bucket{le="10"} 3',
      'dps_test_seconds_bucket{le="+Inf"} 4',
      'dps_test_seconds_sum 12',
      'dps_test_seconds_count 4',
      '',
    ].join('\n'),
  )
  expect(() => series.observe(Number.NaN)).toThrow(/NaN/)
})

test('metrics: each combination of labels has its own series', async () => {
  const metrics = new Metrics()
  const histogram = metrics.histogram({
    name: 'dps_test_seconds',
    help: 'x',
    labelNames: ['method', 'code'],
    buckets: [1],
  })
  histogram.labels('a', 'OK').observe(2)
  histogram.labels('a', 'say "no"').observe(0)
  histogram.labels('a', 'OK').observe(1)
  const text = await metrics.text()
  expect(text).toContain('dps_test_seconds_bucket{le="1",method="a",code="OK"} 1')
  expect(text).toContain('dps_test_seconds_sum{method="a",code="OK"} 3')
  expect(text).toContain('dps_test_seconds_count{method="a",code="say \\"no\\""} 1')
  expect(() => histogram.labels('a')).toThrow(/Invalid number of arguments/)
})

test('metrics: a gauge is collected at each scrape', async () => {
  const metrics = new Metrics()
  let peers = 1
  metrics.gauge({ name: 'dps_test_peers', help: 'x', collect: (gauge) => gauge.set(peers) })
  expect(await metrics.text()).toContain('dps_test_peers 1')
  peers = 2
  expect(await metrics.text()).toContain('dps_test_peers 2')
})

test('metrics: process metrics are optional', async () => {
  const metrics = new Metrics()
  expect(await metrics.text()).not.toContain('process_cpu')
  metrics.collectProcess()
  expect(await metrics.text()).toContain('process_cpu')
  metrics.clear()
  expect(await metrics.text()).not.toContain('process_cpu')
})

test('metrics: CPU time is measured from process start, not from the first scrape', async () => {
  const metrics = new Metrics()
  metrics.collectProcess()
  const { user } = process.cpuUsage()
  const [, seconds] = /^process_cpu_seconds_total (\S+)$/m.exec(await metrics.text())!
  expect(Number(seconds)).toBeGreaterThanOrEqual(user / 1e6)
})

test.runIf(process.platform === 'linux')(
  'metrics: anonymous memory is part of resident memory',
  async () => {
    const metrics = new Metrics()
    metrics.collectProcess()
    const text = await metrics.text()
    const bytesOf = (name: string) => Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(text)?.[1])
    const anonymous = bytesOf('dps_process_anonymous_memory_bytes')
    expect(anonymous).toBeGreaterThan(10_000_000)
    expect(anonymous).toBeLessThan(bytesOf('process_resident_memory_bytes'))
  },
)

test('request ids: new ids are unique, and ids that could break a log line are rejected', () => {
  expect(newRequestId()).not.toBe(newRequestId())
  expect(isRequestId(newRequestId())).toBe(true)
  for (const bad of ['', 'a b', 'a\nb', 'x'.repeat(65), '"', undefined, 7]) {
    expect(isRequestId(bad), String(bad)).toBe(false)
  }
})
