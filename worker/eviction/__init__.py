"""Ends one build step or one whole task when the node runs out of memory.

The kernel acts late, and kills the largest process. That is often an application's, while a build or a task of many
small processes has taken the memory. `rules` decides when to act and who is to blame. `watch` measures and kills in a
thread of its own, through the kernel's files, because the engine stalls with the node.

The kernel can be faster than any measurement. So OOM scores direct it to the same victim: build steps get the highest
at their start, and a task that is taking the last memory gets a higher one for a minute.
"""
