/**
 * The standard gRPC health service. Like `/ready`, it reports whether the node is ready to serve
 * requests.
 */
import { DpsError, delay } from '../../../base/index.js'
import type { NodeControl } from '../../services.js'
import type { ServiceMethods } from '../methods.js'
import { type Health, HealthCheckResponse_ServingStatus as Status } from './codec.js'

const WATCH_MS = 1_000
/**
 * Maximum number of concurrent watchers. A watch runs indefinitely and needs no token, so it must
 * not use up the capacity for other unauthenticated calls.
 */
const WATCHERS_MAX = 32

/**
 * Implements the gRPC `Health` service, based on the node's readiness.
 *
 * @param has returns whether the API has a service with the given name
 */
export function healthService(
  node: Pick<NodeControl, 'ready'>,
  has: (service: string) => boolean,
): ServiceMethods<typeof Health> {
  const statusOf = (service: string) => {
    if (service !== '' && !has(service)) return Status.SERVICE_UNKNOWN
    return node.ready() ? Status.SERVING : Status.NOT_SERVING
  }
  let watchers = 0
  return {
    check: {
      verb: 'probe',
      run({ service }) {
        const status = statusOf(service)
        if (status !== Status.SERVICE_UNKNOWN) return { status }
        throw new DpsError('NOT_FOUND', `api: unknown service ${service.slice(0, 200)}`)
      },
    },
    watch: {
      verb: 'probe',
      async *run({ service }, { options }) {
        if (watchers === WATCHERS_MAX) {
          throw new DpsError(
            'RESOURCE_EXHAUSTED',
            `api: too many health watchers (the limit is ${WATCHERS_MAX})`,
          )
        }
        watchers++
        try {
          for (let last: Status | undefined; ; await delay(WATCH_MS, options)) {
            const status = statusOf(service)
            if (status !== last) yield { status }
            last = status
          }
        } finally {
          watchers--
        }
      },
    },
  }
}
