import { expect, test } from 'vitest'
import { DownloadCoverage } from '../../src/gateway/download-coverage.js'

/**
 * Each response is a range of a file of 100 bytes. "!" marks one that was interrupted, and "*" one
 * that completes a download.
 */
test.for([
  ['a whole file, twice, and then its end', '0-100* 0-100* 90-100'],
  ['only the end, or the beginning and the end', '90-100 0-10 90-100'],
  ['parallel ranges in any order', '50-100 0-25 25-50*'],
  ['a download that is resumed', '0-60! 40-100*'],
  ['a download manager that cuts off its first request', '50-100 0-60!*'],
  ['an abort after everything was in the buffers', '90-100 0-100! 0-10 30-100*'],
  ['a gap of one byte', '0-50 51-100 50-51*'],
])('download coverage: %s', ([, responses]) => {
  const coverage = new DownloadCoverage()
  for (const response of responses!.split(' ')) {
    const [offset, end] = response.match(/\d+/g)!.map(Number) as [number, number]
    const sent = { offset, length: end - offset }
    expect(coverage.add('a', sent, !response.includes('!'), 100), response).toBe(
      response.includes('*'),
    )
  }
})

test('download coverage: clients are counted apart, and an empty file takes one response', () => {
  const coverage = new DownloadCoverage()
  expect(coverage.add('a', { offset: 0, length: 50 }, true, 100)).toBe(false)
  expect(coverage.add('b', { offset: 50, length: 50 }, true, 100)).toBe(false)
  expect(new DownloadCoverage().add('a', { offset: 0, length: 0 }, true, 0)).toBe(true)
})
