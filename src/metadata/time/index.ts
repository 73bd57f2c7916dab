/** The cluster clock, which provides the time that all members agree on. */
export {
  type ClockDeviation,
  ClusterClock,
  type SavedClock,
  type TimeDoubt,
  timeFactsOf,
} from './cluster-clock.js'
export { savedClockOf, TimeKeeper } from './time-keeper.js'
