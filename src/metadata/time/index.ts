/** The cluster's clock. */
export {
  type ClockDeviation,
  ClusterClock,
  type SavedClock,
  type TimeDoubt,
  timeFactsOf,
} from './cluster-clock.js'
export { savedClockOf, TimeKeeper } from './time-keeper.js'
