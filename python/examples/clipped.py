"""ClippedGossip (He, Karimireddy and Jaggi 2022): no neighbour may pull a worker further than tau.

skewbench train --algorithm python/examples/clipped.py:tau=0.1 --topology ring --skew dirichlet:0.1
"""


def algorithm(w, tau=1.0):
    h = w.local_step()
    inbox = yield h
    w.x[:] = h + sum(weight * (other - h) * (tau / (other - h).norm()).clamp(max=1) for weight, other in inbox)
