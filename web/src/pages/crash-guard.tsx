/**
 * The app's error boundary. Lazily loaded pages fail to load if the node is offline or has been
 * updated.
 */
import { Component, type ReactNode } from 'react'
import { Mark } from '../ui/mark'

/** Error boundary that offers a reload instead of leaving the page blank. */
export class CrashGuard extends Component<{ children: ReactNode }> {
  state = { hasFailed: false }

  /** Switches to the error page. React calls this when a descendant throws while rendering. */
  static getDerivedStateFromError() {
    return { hasFailed: true }
  }

  /** Renders the children, or the error page after a failure. */
  render() {
    if (!this.state.hasFailed) return this.props.children
    return (
      <main className="center">
        <Mark state="away" />
        <h1>This page couldn’t be loaded.</h1>
        <p>The drive may have been restarted or updated.</p>
        <button type="button" className="btn line" onClick={() => location.reload()}>
          Reload
        </button>
      </main>
    )
  }
}
