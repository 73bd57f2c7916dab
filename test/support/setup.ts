/**
 * Runs before each test file. Most files share their process with others, so modules are loaded once, but this
 * file is loaded again for each of them.
 */
import { afterAll, afterEach, beforeEach } from 'vitest'
import { nodeLogs } from './processes.js'
import { cleanUpFile, removeLeftovers } from './temp.js'

beforeEach(removeLeftovers)
afterEach(({ task }) => {
  if (task.result?.state === 'fail') for (const log of nodeLogs()) console.error(log)
})
afterAll(cleanUpFile)
