"""A sorted map answers as a sorted dict does, whatever its leaves look like."""

import random

import pytest

from balsa_store.mvcc.sorted_map import SortedMap

LEAF_KEYS = 4


def key(number):
    return b"%03d" % number


def filled(count):
    found = SortedMap(leaf_keys=LEAF_KEYS)
    for number in range(count):
        found.add(key(number), number)
    return found


def leaf_sizes(found):
    return [len(key) for key in found._keys]


@pytest.mark.parametrize("bounds", [[], [key(number) for number in range(0, 150, 3)]], ids=["new", "loaded"])
@pytest.mark.parametrize(("seed", "leaf_keys"), [(0, LEAF_KEYS), (1, LEAF_KEYS), (2, LEAF_KEYS), (3, 20)])
def test_it_answers_as_a_sorted_dict_does(seed, leaf_keys, bounds):
    found = SortedMap(bounds, leaf_keys)
    sorting = found.sorting()
    model = {}
    draw = random.Random(seed)
    for step in range(1500):
        chosen = key(draw.randrange(150))
        following = sorted(model_key for model_key in model if model_key >= chosen)
        if draw.random() < 0.1:
            removed = following[: draw.choice([0, 1, 1, 3, 20])]
            found.remove_run(chosen, len(removed))
            model = {model_key: value for model_key, value in model.items() if model_key not in removed}
        elif draw.random() < 0.1:
            first = draw.randrange(150)
            added = sorted(
                {key(number) for number in range(first, first + 30, draw.choice([1, 7]))} - set(model)
            )
            if step % 2:
                draw.shuffle(added)
            found.add_all(added, [(step, name) for name in added])
            model |= {name: (step, name) for name in added}
        elif chosen in model and draw.random() < 0.3:
            found.remove(chosen)
            del model[chosen]
        else:
            (found.replace if chosen in model else found.add)(chosen, step)
            model[chosen] = step

        if step % 50 == 0:
            next(sorting, None)
        if draw.random() < 0.5:
            continue  # A read would sort the new keys.
        first = key(draw.randrange(150))
        end = draw.choice([None, key(draw.randrange(150))])
        limit = draw.randrange(1, 40)
        inside = sorted(
            model_key for model_key in model if first <= model_key and (end is None or model_key < end)
        )
        assert found.count(first, end) == len(inside)
        assert found.first_keys(first, end, limit) == inside[:limit]
        assert list(found.keys(first, end)) == inside
        assert found.first_values(first, end, limit) == [model[model_key] for model_key in inside[:limit]]
        assert len(found) == len(model)
        assert max(leaf_sizes(found)) < 2 * leaf_keys
        assert bounds or len(leaf_sizes(found)) == 1 or min(leaf_sizes(found)) >= leaf_keys / 2


def test_keys_that_are_added_with_their_bounds_are_sorted_only_later():
    original = filled(40)
    found = SortedMap(original.bounds(), LEAF_KEYS)
    found.add_all([key(number) for number in reversed(range(40))], range(39, -1, -1))
    assert found._keys == [keys[::-1] for keys in original._keys]
    assert len(list(found.sorting())) == len(original._keys)
    assert found._keys == original._keys
    assert found._values == [list(map(int, keys)) for keys in original._keys]


def test_a_change_of_one_key_sorts_no_leaf():
    """A compaction or the end of a lease changes keys of many leaves in one step."""
    found = SortedMap(leaf_keys=LEAF_KEYS)
    found.add_all([b"d", b"c", b"b", b"a"], [4, 3, 2, 1])
    found.replace(b"b", 20)
    found.remove(b"c")
    assert found._keys == [[b"d", b"b", b"a"]]
    assert found.first_values(b"", None, 5) == [1, 20, 4]


def test_a_leaf_is_joined_with_its_neighbour_once_it_is_below_half_its_size():
    found = filled(11)
    found.remove_run(key(0), 2)
    assert leaf_sizes(found) == [2, 7]
    found.remove(key(2))
    assert leaf_sizes(found) == [4, 4]
    found.remove_run(key(3), 3)
    assert leaf_sizes(found) == [5]


def test_an_emptied_map_takes_new_keys():
    found = filled(30)
    found.remove_run(b"", 30)
    found.add(b"a", 1)
    assert found.first_values(b"", None, 5) == [1]


def test_a_split_keeps_the_first_half_in_its_lists():
    """The garbage collector examines each entry of a new list, and random keys split many leaves together."""
    found = filled(2 * LEAF_KEYS - 1)
    keys = found._keys[0]
    values = found._values[0]
    found.add(key(999), 999)
    assert leaf_sizes(found) == [LEAF_KEYS, LEAF_KEYS]
    assert found._keys[0] is keys
    assert found._values[0] is values
