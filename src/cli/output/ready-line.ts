/** The last line that `start` prints when it is ready, unless it prints JSON. Scripts wait for it. */
export const READY_LINE = 'Daemon is ready'
