/** A worker process that simulates two-way sync. */
import { logOf, serveOrders } from '../orders.js'
import { runSyncSeed } from './run.js'

process.env.TZ = 'UTC'
serveOrders((seed, order) => runSyncSeed(seed, logOf(order)))
