/** A worker process that simulates vaults. */

import { replaceGlobals } from '../files/time.js'
import { logOf, serveOrders, setCurrentWorld } from '../orders.js'
import { runVaultsSeed } from './run.js'

replaceGlobals()
serveOrders((seed, order) => runVaultsSeed(seed, { ...logOf(order), onWorld: setCurrentWorld }))
