"""What the commands share: a journal's context, changes of its cursors, pauses, and its health."""
